//! The cluster's certificate authorities and service-account key, and the client certificates that the plugin issues.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use yasna::models::ObjectIdentifier;

pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);
/// The same as kubeadm's own authorities.
const AUTHORITY_LIFETIME: Duration = DAY.saturating_mul(3650);
/// Certificates are valid from this long ago, for machines whose clock is behind.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

/// One of the four secrets with keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyKind {
    Cluster,
    FrontProxy,
    Etcd,
    ServiceAccount,
}

impl KeyKind {
    pub(crate) const ALL: [Self; 4] = [Self::Cluster, Self::FrontProxy, Self::Etcd, Self::ServiceAccount];

    /// The last part of the secret's name.
    pub(crate) fn secret(self) -> &'static str {
        match self {
            Self::Cluster => "ca",
            Self::FrontProxy => "front-proxy-ca",
            Self::Etcd => "etcd-ca",
            Self::ServiceAccount => "service-account",
        }
    }

    /// The files below `/etc/kubernetes/pki`: the public part, and the private key.
    pub(crate) fn files(self) -> [&'static str; 2] {
        match self {
            Self::Cluster => ["ca.crt", "ca.key"],
            Self::FrontProxy => ["front-proxy-ca.crt", "front-proxy-ca.key"],
            Self::Etcd => ["etcd/ca.crt", "etcd/ca.key"],
            Self::ServiceAccount => ["sa.pub", "sa.key"],
        }
    }

    /// The value of a new secret. Each generation's authority has its own name, because some TLS libraries try only one of a name.
    pub(crate) fn generate(self, generation: u32) -> Result<String, rcgen::Error> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        if self == Self::ServiceAccount {
            return Ok(key.serialize_pem());
        }
        let name = if self == Self::Cluster { "kubernetes" } else { self.secret() };
        let mut params = params(&of_generation(name, generation), AUTHORITY_LIFETIME);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign];
        Ok(params.self_signed(&key)?.pem() + &key.serialize_pem())
    }

    /// Reads the value of a secret. The error says what is wrong, and never quotes the value.
    pub(crate) fn parse(self, secret: &str) -> Result<Credential, String> {
        let blocks = pem::parse_many(secret).map_err(|_| "it is not in PEM format")?;
        let key = private_key(&blocks)?;
        if self == Self::ServiceAccount {
            return Ok(Credential { public: key.public_key_pem(), key: key.serialize_pem() });
        }
        let certificate =
            blocks.iter().find(|it| it.tag() == "CERTIFICATE").ok_or("it contains no certificate")?;
        let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        Ok(Credential { public: pem::encode_config(certificate, config), key: key.serialize_pem() })
    }
}

/// The name of a secret, an authority or a key for a generation of keys.
pub(crate) fn of_generation(name: &str, generation: u32) -> String {
    if generation == 0 { name.to_owned() } else { format!("{name}-{generation}") }
}

/// A certificate or public key, and its private key, both in PEM. During a rotation, the other trusted one follows in `public`.
#[derive(Clone)]
pub(crate) struct Credential {
    pub(crate) public: String,
    pub(crate) key: String,
}

fn params(name: &str, lifetime: Duration) -> CertificateParams {
    let now =
        rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(Timestamp::now().as_second().unsigned_abs());
    let mut params = CertificateParams::default();
    (params.not_before, params.not_after) = (now - CLOCK_SKEW, now + lifetime);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// kubeadm and openssl write keys in older formats than PKCS #8, which is all that ring reads.
fn private_key(blocks: &[pem::Pem]) -> Result<KeyPair, &'static str> {
    const RSA: &[u64] = &[1, 2, 840, 113_549, 1, 1, 1];
    const EC: &[u64] = &[1, 2, 840, 10_045, 2, 1];
    const CURVES: [&[u64]; 2] = [&[1, 2, 840, 10_045, 3, 1, 7], &[1, 3, 132, 0, 34]];
    let block =
        blocks.iter().find(|it| it.tag().ends_with("PRIVATE KEY")).ok_or("it contains no private key")?;
    let wrapped = |algorithm: &[u64], curve: Option<&[u64]>| {
        yasna::construct_der(|out| {
            out.write_sequence(|out| {
                out.next().write_u8(0);
                out.next().write_sequence(|out| {
                    out.next().write_oid(&ObjectIdentifier::from_slice(algorithm));
                    match curve {
                        Some(curve) => out.next().write_oid(&ObjectIdentifier::from_slice(curve)),
                        None => out.next().write_null(),
                    }
                });
                out.next().write_bytes(block.contents());
            });
        })
    };
    let candidates = match block.tag() {
        "RSA PRIVATE KEY" => vec![wrapped(RSA, None)],
        "EC PRIVATE KEY" => CURVES.map(|curve| wrapped(EC, Some(curve))).into(),
        _ => vec![block.contents().to_vec()],
    };
    let key = candidates.into_iter().find_map(|der| KeyPair::try_from(der).ok());
    key.filter(|it| it.algorithm() != &rcgen::PKCS_ED25519)
        .ok_or("its key must be unencrypted, and RSA with 2048 to 4096 bits or ECDSA with P-256 or P-384")
}

/// When a certificate in DER becomes valid, and when it expires.
pub(crate) fn validity(certificate: &[u8]) -> Option<(Timestamp, Timestamp)> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let at = |time: x509_parser::time::ASN1Time| Timestamp::from_second(time.timestamp()).ok();
    at(parsed.validity().not_before).zip(at(parsed.validity().not_after))
}

impl Credential {
    pub(crate) fn der(&self) -> Vec<u8> {
        pem::parse(&self.public).map(pem::Pem::into_contents).unwrap_or_default()
    }

    /// A client certificate from this authority. Kubernetes reads the name as the user, and the organization as its group.
    pub(crate) fn issue(
        &self,
        name: &str,
        organization: &str,
        lifetime: Duration,
    ) -> Result<Credential, rcgen::Error> {
        let issuer = Issuer::from_ca_cert_pem(&self.public, KeyPair::from_pem(&self.key)?)?;
        let mut params = params(name, lifetime);
        params.distinguished_name.push(DnType::OrganizationName, organization);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        Ok(Credential { public: params.signed_by(&key, &issuer)?.pem(), key: key.serialize_pem() })
    }

    /// Checks that this is an authority that can sign now and until `needed_until`.
    pub(crate) fn check_authority(&self, needed_until: Timestamp) -> Result<(), String> {
        let der = self.der();
        let (_, own) = x509_parser::parse_x509_certificate(&der).map_err(|_| "its certificate is damaged")?;
        if !own.is_ca() || own.key_usage().ok().flatten().is_some_and(|it| !it.value.key_cert_sign()) {
            return Err("its certificate may not sign other certificates".into());
        }
        let (from, until) = validity(&der).ok_or("its certificate is damaged")?;
        if from > Timestamp::now() || until < needed_until {
            return Err(format!(
                "its certificate is valid from {from} to {until}, but is needed from now to {needed_until:.0}"
            ));
        }
        let issued =
            self.issue("test", "test", DAY).map_err(|error| format!("it cannot sign: {error}"))?.der();
        let (_, issued) = x509_parser::parse_x509_certificate(&issued).map_err(|_| "it cannot sign")?;
        if issued.verify_signature(Some(own.public_key())).is_err() {
            return Err("its private key does not belong to its first certificate".into());
        }
        if issued.issuer().as_raw() != own.subject().as_raw() {
            return Err("the subject of its certificate repeats an attribute, which is not supported".into());
        }
        Ok(())
    }
}
