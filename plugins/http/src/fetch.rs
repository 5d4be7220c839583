//! Downloads from servers outside the cluster.

use std::time::Duration;

use tokio::time::Instant;

use crate::{Bytes, Client, Config, Request, Response, StatusCode, Tls, header};

const MAX_REDIRECTS: usize = 5;
/// A registry answers 404 unless the request names the format of the image's manifest.
const ACCEPT: &str = "*/*, application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";

/// Follows redirects. With a `limit` of 0, the body is not read.
pub async fn get(url: &str, limit: usize, timeout: Duration) -> Result<Response<Bytes>, String> {
    let client = Client::new(&Config::for_api(Tls::default())).map_err(|it| it.to_string())?;
    let (mut url, until) = (url.to_owned(), Instant::now() + timeout);
    for _ in 0..=MAX_REDIRECTS {
        let mut request = Request::get(&url).header(header::ACCEPT, ACCEPT);
        let authority = request.uri_ref().and_then(|it| it.authority());
        if let Some((login, _)) = authority.and_then(|it| it.as_str().rsplit_once('@')) {
            let login =
                data_encoding::BASE64.encode(&Vec::from_iter(percent_encoding::percent_decode_str(login)));
            request = request.header(header::AUTHORIZATION, format!("Basic {login}"));
        }
        let request = request.body(Bytes::new()).map_err(|it| it.to_string())?;
        let response = client.send(request, limit, until).await.map_err(|it| it.to_string())?;
        let location = response.headers().get(header::LOCATION).and_then(|it| it.to_str().ok());
        url = match location.filter(|_| response.status().is_redirection()) {
            Some(path) if path.starts_with('/') => Vec::from_iter(url.split('/').take(3)).join("/") + path,
            Some(other) => other.to_owned(),
            None => return Ok(response),
        };
    }
    Err("the server redirects too often".to_owned())
}

/// Other failures prove nothing, because the machines may have other routes, certificates and permissions than the managers.
pub fn is_absent(status: StatusCode) -> bool {
    [StatusCode::NOT_FOUND, StatusCode::GONE].contains(&status)
}
