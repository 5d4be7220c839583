//! Asks Prometheus for the value of an autoscaler's query.

use std::time::Duration;

use model::{Opaque, Part};
use serde_json::Value;
use spi::http::{self, Trust};

use super::Plugins;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The answer has one number. A larger one has many series.
const MAX_BODY: usize = 1 << 20;

impl Plugins {
    /// `source` has `URL`, `Query` and `Headers`, with their references to secrets.
    pub(super) async fn query_prometheus(&self, source: &Opaque) -> Result<Result<f64, String>, String> {
        let source = self.properties(&Part { plugin: "prometheus".into(), properties: source.clone() });
        let source: Value =
            serde_json::from_str(source.map_err(|it| it.message)?.as_json()).unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let url = format!("{}/api/v1/query", text(&source["URL"]).trim_end_matches('/'));
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("query", &text(&source["Query"]))
            .finish();
        let mut headers = vec![("content-type".to_owned(), "application/x-www-form-urlencoded".to_owned())];
        headers.extend(
            source["Headers"].as_object().into_iter().flatten().map(|(name, it)| (name.clone(), text(it))),
        );
        let response =
            http::send("POST", &url, &headers, form.into_bytes(), Trust::System, MAX_BODY, TIMEOUT).await;
        let response = response.map_err(|why| format!("cannot reach Prometheus: {why}"))?;
        value_of(response.status, &response.body)
    }
}

fn value_of(status: u16, body: &[u8]) -> Result<Result<f64, String>, String> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let error = body["error"].as_str().unwrap_or("no details");
    if body["errorType"] == "bad_data" {
        return Ok(Err(format!("Prometheus rejects the query: {error}")));
    }
    if status != 200 || body["status"] != "success" {
        return Err(format!("Prometheus answers with status {status}: {error}"));
    }
    // A store that is down makes a sum too small.
    let is_partial = |it: &&str| !it.starts_with("PromQL");
    if let Some(warning) =
        body["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str).find(is_partial)
    {
        return Err(format!("the result may be incomplete: {warning}"));
    }
    let result = &body["data"]["result"];
    let sample = match (body["data"]["resultType"].as_str(), result.as_array().map(Vec::as_slice)) {
        (Some("scalar"), _) => result,
        (Some("vector"), Some([only])) => &only["value"],
        (Some("vector"), Some([])) => return Err("the query has an empty result".to_owned()),
        (Some("vector"), Some(all)) => {
            return Ok(Err(format!(
                "the query returns {} series; combine them with sum() or avg()",
                all.len()
            )));
        }
        _ => return Ok(Err("the query does not return an instant vector or a scalar".to_owned())),
    };
    let text = sample[1].as_str().unwrap_or_default();
    let number = text.parse().ok().filter(|it: &f64| it.is_finite() && *it >= 0.0);
    number
        .map(Ok)
        .ok_or_else(|| format!("the query returns `{text}`, which is not a finite, non-negative number"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_one_finite_number_is_a_value() {
        let reply =
            |result: Value| json!({"status": "success", "data": {"resultType": "vector", "result": result}});
        let sample = |text: &str| json!({"value": [1, text]});
        let read = |body: &Value| value_of(200, body.to_string().as_bytes());
        assert_eq!(read(&reply(json!([sample("0")]))), Ok(Ok(0.0)));
        assert!(matches!(read(&reply(json!([sample("1"), sample("2")]))), Ok(Err(_))));
        let mut partial = reply(json!([sample("1")]));
        partial["warnings"] = json!(["a store did not answer"]);
        let odd = ["NaN", "+Inf", "-1", ""].map(|it| reply(json!([sample(it)])));
        for body in odd.into_iter().chain([reply(json!([])), partial, json!("<html>"), json!({})]) {
            assert!(read(&body).is_err(), "{body}");
        }
    }
}
