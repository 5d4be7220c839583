//! Classifies the errors of AWS: by their code first, because EC2 throttles with status 503 and lacks capacity with 500.

use std::time::Duration;

use aws_session::RENEW;
use serde_json::Value;
use spi::credential::REFUSED;
use spi::{Class, Error, Shortage};

use crate::wire::{self, text};

const THROTTLED: [&str; 8] = [
    "RequestLimitExceeded",
    "Throttling",
    "ThrottlingException",
    "ThrottledException",
    "RequestThrottled",
    "RequestThrottledException",
    "TooManyRequestsException",
    "EC2ThrottledException",
];
const CAPACITY: [&str; 9] = [
    "InsufficientInstanceCapacity",
    "InsufficientCapacity",
    "InsufficientHostCapacity",
    "InsufficientVolumeCapacity",
    "InsufficientFreeAddressesInSubnet",
    "UnfulfillableCapacity",
    "SpotMaxPriceTooLow",
    "SpotInstanceTermination",
    "ReservationCapacityExceeded",
];
const DENIED: [&str; 3] = ["UnauthorizedOperation", "AccessDenied", "AccessDeniedException"];
const EXPIRED: [&str; 3] = ["ExpiredToken", "ExpiredTokenException", "RequestExpired"];
const UNAUTHENTICATED: [&str; 5] = [
    "AuthFailure",
    "InvalidClientTokenId",
    "SignatureDoesNotMatch",
    "UnrecognizedClientException",
    "InvalidSignatureException",
];
/// AWS has no error code of its own for this.
const FREE_PLAN_REFUSAL: &str = "instance type is not eligible for Free Tier";
const FREE_PLAN_REMEDY: &str =
    "use c7i-flex.large or m7i-flex.large, or upgrade the account to the paid plan";
/// The account's limits rarely change within seconds.
const QUOTA_DELAY: Duration = Duration::from_secs(15);

pub(crate) const ALLOW: &str = "add the permission to the plugin's IAM policy; see docs/plugins/aws.md";

/// A failed call.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    /// The error code of AWS; empty if AWS sent none.
    pub(crate) code: String,
    pub(crate) error: Error,
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { code: String::new(), error }
    }
}

impl Failure {
    /// Reads an error response. `changes` says whether the operation has a side effect.
    pub(crate) fn of(
        operation: &str,
        changes: bool,
        status: u16,
        body: &str,
        retry_after: Option<Duration>,
    ) -> Self {
        let (code, message) = code_and_message(body);
        // What follows is kilobytes of ciphertext.
        let message =
            message.split(" Encoded authorization failure").next().unwrap_or_default().trim_end_matches('.');
        let shown =
            if code.is_empty() { format!("HTTP status {status}") } else { format!("{code}: {message}") };
        let what = format!("{operation} failed: {shown}");
        let is = |codes: &[&str]| codes.contains(&code.as_str());
        let error = if is(&THROTTLED) || status == 429 {
            Error::exhausted(Shortage::Throttled, retry_after, what)
        } else if is(&CAPACITY) || code == "Unsupported" && message.contains("Availability Zone") {
            Error::exhausted(Shortage::Capacity, retry_after, what)
        } else if is_quota(&code) {
            Error::exhausted(Shortage::Quota, retry_after.or(Some(QUOTA_DELAY)), what)
        } else if code == "InvalidParameterCombination" && message.contains(FREE_PLAN_REFUSAL) {
            // Like a quota, this is a limit of the account that another type may not have.
            let what = format!("{operation} failed: {code}: {FREE_PLAN_REFUSAL}; {FREE_PLAN_REMEDY}");
            Error::exhausted(Shortage::Quota, Some(QUOTA_DELAY), what)
        } else if is(&DENIED) {
            Error::internal(format!("{operation} is not permitted ({shown}); {ALLOW}"))
        } else if is(&EXPIRED) {
            Error::new(Class::Unavailable, format!("AWS {REFUSED}, which have expired ({shown}); {RENEW}"))
        } else if is(&UNAUTHENTICATED) {
            Error::new(Class::Unavailable, format!("AWS {REFUSED} ({shown}); {RENEW}"))
        } else if status < 500 {
            // What a request refers to may exist later, so this is retried.
            Error::internal(what)
        } else {
            Error::new(if changes { Class::Unsure } else { Class::Unavailable }, what)
        };
        Self { code, error }
    }

    /// Why EC2 has terminated an instance that it had accepted.
    pub(crate) fn of_launch(instance: &Value) -> Self {
        let (id, reason) = (text(&instance["InstanceId"]), &instance["StateReason"]);
        let code = text(&reason["Code"]).trim_start_matches("Server.").trim_start_matches("Client.");
        let why = [text(&reason["Message"]), code].into_iter().find(|it| !it.is_empty());
        let what = format!(
            "{id} was terminated right after its launch: {}",
            why.unwrap_or("EC2 gives no reason").trim_end_matches('.')
        );
        let error = if CAPACITY.contains(&code) {
            Error::exhausted(Shortage::Capacity, None, what)
        } else if is_quota(code) {
            Error::exhausted(Shortage::Quota, Some(QUOTA_DELAY), what)
        } else if reason["Code"] == "Client.InternalError" || code.contains("KMS") {
            Error::internal(format!(
                "{what}; if its volumes are encrypted, check that the plugin may use their KMS key"
            ))
        } else {
            Error::internal(what)
        };
        Self { code: code.to_owned(), error }
    }

    /// A list lacks the resource, which means the same as an error of AWS that it is not found.
    pub(crate) fn unlisted(id: &str) -> Self {
        Self { code: "NotFound".to_owned(), error: Error::not_found(format!("{id} is not listed by AWS")) }
    }

    pub(crate) fn is_denied(&self) -> bool {
        DENIED.contains(&self.code.as_str())
    }

    pub(crate) fn is_unauthenticated(&self) -> bool {
        EXPIRED.iter().chain(&UNAUTHENTICATED).any(|it| *it == self.code)
    }

    /// Whether something that the request names does not exist, or not yet.
    pub(crate) fn is_not_found(&self) -> bool {
        ["NotFound", "NoSuchEntity", "NonExistentQueue", "QueueDoesNotExist"]
            .iter()
            .any(|it| self.code.contains(it))
            || self.code == "ValidationError" && self.error.message.contains("not found")
    }

    /// Whether the failure says nothing about the request itself.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self.error.class, Class::Unsure | Class::Unavailable)
            || self.error.shortage() == Some(Shortage::Throttled)
    }

    /// Whether AWS objects to the content of the request.
    pub(crate) fn is_invalid(&self) -> bool {
        !self.code.is_empty() && self.error.class == Class::Internal && !self.is_denied()
    }
}

fn is_quota(code: &str) -> bool {
    code.ends_with("LimitExceeded") && code != "TagLimitExceeded"
        || ["LimitExceededException", "MaxSpotInstanceCountExceeded", "TooManyLoadBalancers"].contains(&code)
}

fn code_and_message(body: &str) -> (String, String) {
    if let Ok(json) = serde_json::from_str::<Value>(body) {
        let code = text(&json["__type"]).rsplit('#').next().unwrap_or_default();
        return (code.to_owned(), text(json.get("message").unwrap_or(&json["Message"])).to_owned());
    }
    let (_, xml) = wire::read_xml(body).unwrap_or_default();
    let error = xml.pointer("/Errors/Error").or(xml.get("Error")).unwrap_or(&xml);
    (text(&error["Code"]).to_owned(), text(&error["Message"]).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_decides_before_the_status_and_an_unknown_failure_of_a_change_is_unsure() {
        let ec2 = |code| {
            format!(
                "<Response><Errors><Error><Code>{code}</Code><Message>m</Message></Error></Errors></Response>"
            )
        };
        for (status, body, class, shortage) in [
            (503, ec2("RequestLimitExceeded"), Class::Exhausted, Some(Shortage::Throttled)),
            (500, ec2("InsufficientInstanceCapacity"), Class::Exhausted, Some(Shortage::Capacity)),
            (400, ec2("VcpuLimitExceeded"), Class::Exhausted, Some(Shortage::Quota)),
            (
                400,
                r#"{"__type": "a#ThrottlingException"}"#.to_owned(),
                Class::Exhausted,
                Some(Shortage::Throttled),
            ),
            (
                400,
                "<E><Error><Code>Throttling</Code></Error></E>".to_owned(),
                Class::Exhausted,
                Some(Shortage::Throttled),
            ),
            (400, ec2("TagLimitExceeded"), Class::Internal, None),
            (500, ec2("InternalError"), Class::Unsure, None),
            (502, "<html>Bad Gateway".to_owned(), Class::Unsure, None),
        ] {
            let error = Failure::of("ec2:RunInstances", true, status, &body, None).error;
            assert_eq!((error.class, error.shortage()), (class, shortage), "{body}");
        }
        let expired = Failure::of("ec2:RunInstances", true, 400, &ec2("RequestExpired"), None);
        assert!(expired.is_unauthenticated() && expired.error.message.contains("have expired"));
    }
}
