use std::process::Command;

use spi::CredentialsRequest;

use super::*;
use crate::keys::{KeyKind, validity};

/// What openssl prints for these commands, which leave a key in the file `key`.
fn authority(make_key: &str, options: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let script = format!(
        "{make_key} >key; openssl req -x509 -key key -subj /O=example/CN=ca -days 800 {options}; cat key"
    );
    let output = Command::new("sh").args(["-ec", &script]).current_dir(&directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

const P256: &str = "openssl ecparam -genkey -name prime256v1";

async fn validate(secret: String) -> Result<(), Error> {
    let mut managers = Managers::new();
    managers.secrets.insert("kubernetes.prod.ca".into(), secret);
    managers.validate(Role::ControlPlane, json!({})).await
}

#[tokio::test]
async fn the_key_formats_of_kubeadm_and_openssl_are_accepted() {
    for make_key in [
        "openssl genrsa -traditional 2048",
        "openssl genrsa 2048",
        P256,
        "openssl ecparam -genkey -name secp384r1",
    ] {
        assert_eq!(validate(authority(make_key, "")).await, Ok(()), "{make_key}");
    }
}

#[tokio::test]
async fn an_unusable_authority_is_refused_without_quoting_it() {
    let (good, other) = (authority(P256, ""), KeyKind::ServiceAccount.generate(0).unwrap());
    let certificate = &good[..good.find("-----BEGIN EC").unwrap()];
    for (secret, why) in [
        ("hunter2".to_owned(), "no private key"),
        (certificate.to_owned(), "no private key"),
        (other.clone(), "no certificate"),
        (format!("{certificate}{other}"), "does not belong"),
        (authority(P256, "-addext basicConstraints=CA:FALSE"), "may not sign"),
        (authority(P256, "-addext keyUsage=digitalSignature"), "may not sign"),
        (authority(P256, "-days 100"), "is needed from now to"),
        (authority("openssl genrsa 1024", ""), "2048"),
        (authority("openssl genpkey -algorithm ed25519", ""), "ECDSA"),
    ] {
        let error = validate(secret.clone()).await.unwrap_err().message;
        assert!(error.contains("`kubernetes.prod.ca` is unusable") && error.contains(why), "{why}: {error}");
        assert!(secret.lines().all(|line| !error.contains(line)), "{error}");
    }
}

#[tokio::test]
async fn a_supplied_authority_is_kept_and_signs_short_lived_kubeconfigs() {
    let (mut managers, supplied) = (Managers::new(), authority(P256, ""));
    managers.secrets.insert("kubernetes.prod.ca".into(), supplied.clone());
    let managers = managers.established().await;
    assert_eq!(managers.secrets["kubernetes.prod.ca"], supplied);
    let (flavor, properties) = (managers.flavor(Role::Worker).0, properties(json!({})));
    let issue = async |format, seconds| {
        flavor.credentials(&properties, &CredentialsRequest::new(format, "user:ann", seconds)).await
    };
    let config: Value = serde_json::from_str(&issue("kubeconfig", 600).await.unwrap().unwrap()).unwrap();
    let decoded = |it: &Value| {
        pem::parse(data_encoding::BASE64.decode(it.as_str().unwrap().as_bytes()).unwrap()).unwrap()
    };
    assert_eq!(
        decoded(&config["clusters"][0]["cluster"]["certificate-authority-data"]),
        pem::parse(&supplied).unwrap()
    );
    let (_, until) =
        validity(decoded(&config["users"][0]["user"]["client-certificate-data"]).contents()).unwrap();
    assert!(until <= k8s_openapi::jiff::Timestamp::now() + std::time::Duration::from_secs(600));
    assert_eq!(config["contexts"].as_array().unwrap().len(), 4);
    assert!(issue("kubeconfig", u64::MAX).await.is_err() && issue("kubeconfig", 0).await.is_err());
    assert_eq!(issue("other", 600).await, Ok(None));
}
