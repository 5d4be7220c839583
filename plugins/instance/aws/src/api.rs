//! Calls AWS. An operation is named like its IAM permission, such as `ec2:RunInstances`. Two APIs share the
//! permissions `elasticloadbalancing`, so the newer one is called `elbv2` here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_session::{Session, Sessions};
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use kit::http::{self, Bytes, Request};
use kit::memo::Memo;
use kit::rate_limit::RateLimiter;
use parking_lot::Mutex;
use serde_json::Value;
use spi::{Class, Error, Shortage};
use tokio::time::{Instant, timeout_at};

use crate::errors::Failure;
use crate::{shapes, wire};

/// A page of 1,000 instances has about 5 MB.
const MAX_RESPONSE: usize = 64 << 20;
/// The part of a call's time that is left for the request after waiting for the rate limit.
const REQUEST_TIME: Duration = Duration::from_secs(4);
/// How often a throttled request is sent.
const MAX_ATTEMPTS: u32 = 3;

enum Protocol {
    /// Forms and XML, with the API version and the infix of list items.
    Query(&'static str, &'static str),
    /// JSON, with the prefix of the target header and the version of the content type.
    Json(&'static str, &'static str),
}

fn protocol(service: &str) -> Protocol {
    match service {
        "autoscaling" => Protocol::Query("2011-01-01", ".member"),
        "elasticloadbalancing" => Protocol::Query("2012-06-01", ".member"),
        "elbv2" => Protocol::Query("2015-12-01", ".member"),
        "iam" => Protocol::Query("2010-05-08", ".member"),
        "sts" => Protocol::Query("2011-06-15", ".member"),
        "dynamodb" => Protocol::Json("DynamoDB_20120810", "1.0"),
        "logs" => Protocol::Json("Logs_20140328", "1.1"),
        "sqs" => Protocol::Json("AmazonSQS", "1.0"),
        "ssm" => Protocol::Json("AmazonSSM", "1.1"),
        _ => Protocol::Query("2016-11-15", ""),
    }
}

/// The name of a service in permissions, host names and signatures.
fn public_name(service: &str) -> &str {
    if service == "elbv2" { "elasticloadbalancing" } else { service }
}

fn is_read(action: &str) -> bool {
    ["Describe", "Get", "List"].iter().any(|it| action.starts_with(it))
}

/// The client of one account and region.
pub(crate) struct Api {
    pub(crate) sessions: Sessions,
    http: http::Client,
    endpoint: Option<String>,
    /// AWS limits each action separately.
    limiters: Mutex<BTreeMap<&'static str, Arc<RateLimiter>>>,
    /// The operations that AWS has denied in the last hour and not permitted since.
    pub(crate) denied: Memo<&'static str>,
}

impl Api {
    pub(crate) fn new(sessions: Sessions, http: http::Client, endpoint: Option<String>) -> Self {
        Self {
            sessions,
            http,
            endpoint,
            limiters: Mutex::default(),
            denied: Memo::new(Duration::from_secs(3600)),
        }
    }

    /// Calls an operation within the time of one plugin call or listing. The fields of `input` have the names of the AWS reference.
    pub(crate) async fn call(&self, operation: &'static str, input: Value) -> Result<Value, Failure> {
        self.call_until(operation, &input, cloud::current_deadline()).await
    }

    /// Only a throttled request is sent again, because it has had no effect.
    pub(crate) async fn call_until(
        &self,
        operation: &'static str,
        input: &Value,
        until: Instant,
    ) -> Result<Value, Failure> {
        let input = shapes::to_wire(operation, input).map_err(|it| Error::in_properties("aws", it))?;
        let (limiter, last_start) = (self.limiter(operation), until - REQUEST_TIME);
        let mut attempts = 1;
        loop {
            let late = |_| {
                Err(Error::new(
                    Class::Unavailable,
                    "timed out while loading AWS credentials; check the plugin's credentials and its access to AWS",
                ))
            };
            let session =
                timeout_at(until - REQUEST_TIME / 4, self.sessions.current()).await.unwrap_or_else(late)?;
            let permit = limiter.acquire(operation, last_start).await?;
            let result = self.send(&session, operation, &input, until).await;
            match &result {
                Err(it) if it.error.shortage() == Some(Shortage::Throttled) => {
                    permit.throttled(it.error.retry_after());
                    if attempts < MAX_ATTEMPTS {
                        attempts += 1;
                        continue;
                    }
                }
                Err(it) if it.is_unauthenticated() => self.sessions.renew_soon().await,
                Err(it) if it.is_denied() => self.denied.insert(operation, operation),
                Err(it) if it.code.is_empty() => {}
                Ok(_) | Err(_) => {
                    permit.accepted();
                    self.denied.remove(operation);
                }
            }
            return result;
        }
    }

    /// The items of all pages of a read. `list` and `next` point into a response, and `marker` is the field of the request.
    pub(crate) async fn pages(
        &self,
        operation: &'static str,
        input: Value,
        list: &str,
        (marker, next): (&str, &str),
    ) -> Result<Vec<Value>, Error> {
        let page = |position: Option<String>| {
            let mut input = input.clone();
            input[marker] = position.into();
            async move {
                let mut response = self.call(operation, input).await?;
                let position = response[next].as_str().map(str::to_owned);
                let items = match response.get_mut(list).map(Value::take) {
                    Some(Value::Array(items)) => items,
                    _ => Vec::new(),
                };
                Ok((items, position))
            }
        };
        kit::listing::all_pages(page).await
    }

    fn limiter(&self, operation: &'static str) -> Arc<RateLimiter> {
        // The refill rates that EC2 documents. Unfiltered reads have the lower one of reads.
        let rate = match operation.split_once(':').unwrap_or_default().1 {
            "RunInstances" | "StartInstances" => 2.0,
            action if is_read(action) => 10.0,
            _ => 5.0,
        };
        let mut limiters = self.limiters.lock();
        limiters.entry(operation).or_insert_with(|| Arc::new(RateLimiter::new(rate))).clone()
    }

    async fn send(
        &self,
        session: &Session,
        operation: &str,
        input: &Value,
        until: Instant,
    ) -> Result<Value, Failure> {
        let (service, action) = operation.split_once(':').unwrap_or_default();
        let operation = &format!("{}:{action}", public_name(service));
        let changes = !is_read(action) && input["DryRun"] != true;
        let no_answer = |why: String| {
            Error::new(
                if changes { Class::Unsure } else { Class::Unavailable },
                format!("{operation} failed: {why}"),
            )
        };
        let (url, region) = self.endpoint_of(public_name(service), session);
        let request = signed(&url, (service, action), input, session, region)
            .map_err(|why| Error::internal(format!("cannot sign a request to {url}: {why}")))?;
        let response = self.http.send(request, MAX_RESPONSE, until).await.map_err(|error| match error {
            http::Error::NotSent(why) => {
                let remedy = match why.contains("invalid peer certificate") {
                    true => "; if a firewall signs it, name a PEM file with that authority in AWS_CA_BUNDLE",
                    false => "",
                };
                Error::new(Class::Unavailable, format!("cannot connect to {url}: {why}{remedy}"))
            }
            http::Error::Unanswered(why) => no_answer(why),
        })?;
        let body = String::from_utf8_lossy(response.body());
        if !response.status().is_success() {
            let retry_after = http::retry_after(response.headers());
            return Err(Failure::of(operation, changes, response.status().as_u16(), &body, retry_after));
        }
        // The page of a proxy must not pass for an empty list.
        let read = match protocol(service) {
            Protocol::Json(..) if body.is_empty() && changes => Some(Value::Null),
            Protocol::Json(..) => serde_json::from_str(&body).ok().filter(Value::is_object),
            Protocol::Query(..) => wire::read_xml(&body)
                .filter(|(root, _)| *root == format!("{action}Response"))
                .map(|(_, mut it)| it.get_mut(format!("{action}Result")).map(Value::take).unwrap_or(it)),
        };
        Ok(read.ok_or_else(|| {
            no_answer(format!(
                "the response of {url} is not in the format of AWS; check the option \
                 `endpoint` and any HTTP proxy"
            ))
        })?)
    }

    /// The URL of a service, and the region that its requests are signed for.
    fn endpoint_of<'a>(&self, service: &str, session: &'a Session) -> (String, &'a str) {
        let (host, region) = public_host(service, &session.region);
        let id = match service {
            "autoscaling" => "AUTO_SCALING".to_owned(),
            "elasticloadbalancing" => "ELASTIC_LOAD_BALANCING".to_owned(),
            "logs" => "CLOUDWATCH_LOGS".to_owned(),
            _ => service.to_uppercase(),
        };
        let own = spi::credential::variable(&format!("AWS_ENDPOINT_URL_{id}"));
        let url =
            self.endpoint.clone().or(own).or(session.endpoint.clone()).unwrap_or(format!("https://{host}"));
        (format!("{}/", url.trim_end_matches('/')), region)
    }
}

/// The host of a service, and the region that its requests are signed for. IAM has one host in each partition.
fn public_host<'a>(service: &str, region: &'a str) -> (String, &'a str) {
    match service {
        "iam" if region.starts_with("cn-") => ("iam.cn-north-1.amazonaws.com.cn".to_owned(), "cn-north-1"),
        "iam" if region.starts_with("us-gov-") => ("iam.us-gov.amazonaws.com".to_owned(), "us-gov-west-1"),
        "iam" if region.starts_with("eusc-") => {
            ("iam.eusc-de-east-1.amazonaws.eu".to_owned(), "eusc-de-east-1")
        }
        "iam" => ("iam.amazonaws.com".to_owned(), "us-east-1"),
        _ if region.starts_with("cn-") => (format!("{service}.{region}.amazonaws.com.cn"), region),
        _ if region.starts_with("eusc-") => (format!("{service}.{region}.amazonaws.eu"), region),
        _ => (format!("{service}.{region}.amazonaws.com"), region),
    }
}

fn signed(
    url: &str,
    (service, action): (&str, &str),
    input: &Value,
    session: &Session,
    region: &str,
) -> Result<Request<Bytes>, Box<dyn std::error::Error>> {
    let (body, headers) = match protocol(service) {
        Protocol::Query(version, member) => {
            let content_type = "application/x-www-form-urlencoded; charset=utf-8".to_owned();
            (wire::form(action, version, input, member), vec![("content-type", content_type)])
        }
        Protocol::Json(target, version) => {
            let content_type = ("content-type", format!("application/x-amz-json-{version}"));
            (input.to_string(), vec![content_type, ("x-amz-target", format!("{target}.{action}"))])
        }
    };
    let identity = session.credentials.clone().into();
    let params = SigningParams::builder()
        .identity(&identity)
        .region(region)
        .name(public_name(service))
        .time(SystemTime::now());
    let params = params.settings(SigningSettings::default()).build()?.into();
    let pairs = || headers.iter().map(|(name, value)| (*name, value.as_str()));
    let signable = SignableRequest::new("POST", url, pairs(), SignableBody::Bytes(body.as_bytes()))?;
    let (instructions, _) = sign(signable, &params)?.into_parts();
    let mut request = pairs()
        .fold(Request::post(url), |it, (name, value)| it.header(name, value))
        .body(Bytes::from(body))?;
    instructions.apply_to_request_http1x(&mut request);
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_has_its_own_hosts() {
        for (service, region, host, signed_for) in [
            ("ec2", "eu-west-1", "ec2.eu-west-1.amazonaws.com", "eu-west-1"),
            ("iam", "eu-west-1", "iam.amazonaws.com", "us-east-1"),
            ("ec2", "cn-north-1", "ec2.cn-north-1.amazonaws.com.cn", "cn-north-1"),
            ("ec2", "eusc-de-east-1", "ec2.eusc-de-east-1.amazonaws.eu", "eusc-de-east-1"),
            ("iam", "eusc-de-east-1", "iam.eusc-de-east-1.amazonaws.eu", "eusc-de-east-1"),
        ] {
            assert_eq!(public_host(service, region), (host.to_owned(), signed_for));
        }
    }
}
