//! Finds the settings of a cloud as the OpenStack client does: in `clouds.yaml` and `secure.yaml`, or in the `OS_*` variables.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cloud::Settings;
use kit::http::Tls;
use serde_json::{Value, json};
use spi::Error;
use types::document::{self, Yaml};

/// The settings that have a variable: `OS_` and their name in upper case.
const SETTINGS: [&str; 25] = [
    "auth_url",
    "auth_type",
    "username",
    "user_id",
    "password",
    "user_domain_name",
    "user_domain_id",
    "project_name",
    "project_id",
    "tenant_name",
    "tenant_id",
    "project_domain_name",
    "project_domain_id",
    "domain_name",
    "domain_id",
    "application_credential_id",
    "application_credential_name",
    "application_credential_secret",
    "token",
    "region_name",
    "interface",
    "cacert",
    "cert",
    "key",
    "insecure",
];

/// Variables supply one of these groups if a named cloud has none of its settings. They never override the file, because a
/// forgotten `OS_PROJECT_ID` would then select another project.
const CREDENTIALS: [&[&str]; 4] = [
    &["password", "token", "application_credential_secret"],
    &["application_credential_id", "application_credential_name"],
    &["username", "user_id"],
    &["project_name", "project_id", "tenant_name", "tenant_id"],
];

const MAX_FILE: usize = 1 << 20;

/// The variables that can describe a cloud, which are no options.
pub fn credential_variables() -> Vec<String> {
    SETTINGS.iter().map(|it| format!("OS_{}", it.to_uppercase())).collect()
}

/// The settings of one cloud, with those of its `auth` section.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Cloud(BTreeMap<String, String>);

impl Cloud {
    /// The cloud with this name, or else the one that the variables describe.
    pub(crate) fn find(name: Option<&str>, var: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let set = |key: &&str| Some(((*key).to_owned(), var(&format!("OS_{}", key.to_uppercase()))?));
        let Some(name) = name else {
            return Ok(Self(SETTINGS.iter().filter_map(set).collect()));
        };
        let user = var("XDG_CONFIG_HOME")
            .map(PathBuf::from)
            .or_else(|| Some(Path::new(&var("HOME")?).join(".config")));
        let directories = [
            Some(PathBuf::from(".")),
            user.map(|it| it.join("openstack")),
            Some(PathBuf::from("/etc/openstack")),
        ];
        let file = |variable: &str, stem: &str| {
            let mut usual = directories
                .iter()
                .flatten()
                .flat_map(|it| ["yaml", "yml"].map(|suffix| it.join(format!("{stem}.{suffix}"))));
            var(variable).map(PathBuf::from).or_else(|| usual.find(|it| it.is_file()))
        };
        let clouds = file("OS_CLIENT_CONFIG_FILE", "clouds").ok_or_else(|| {
            Error::internal(format!("the cloud `{name}` is selected, but there is no clouds.yaml; put it in ~/.config/openstack or /etc/openstack"))
        })?;
        let mut settings = settings_in(&clouds, name)?.ok_or_else(|| {
            Error::internal(format!(
                "{} has no cloud `{name}`; correct OS_CLOUD or the option `cloud`",
                clouds.display()
            ))
        })?;
        if let Some(secure) = file("OS_CLIENT_SECURE_FILE", "secure") {
            settings.extend(settings_in(&secure, name)?.unwrap_or_default());
        }
        let mut cloud = Self(settings);
        for group in CREDENTIALS {
            if group.iter().all(|key| cloud.get(key).is_none()) {
                cloud.0.extend(group.iter().filter_map(set));
            }
        }
        Ok(cloud)
    }

    /// The plugin's options override the cloud's settings.
    pub(crate) fn with_options(mut self, options: &Settings) -> Self {
        for (option, setting) in [
            ("region", "region_name"),
            ("endpoint", "compute_endpoint_override"),
            ("ca-file", "cacert"),
            ("insecure", "insecure"),
        ] {
            self.0.extend(options.get(option).map(|it| (setting.to_owned(), it)));
        }
        if options.get("insecure").is_some() {
            self.0.remove("verify");
        }
        self
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|it| !it.is_empty())
    }

    pub(crate) fn tls(&self) -> Tls {
        let is = |key, wanted| self.get(key).is_some_and(|it| kit::switch(key, Some(it)) == Ok(wanted));
        let path = |key| self.get(key).map(kit::pem::file);
        let insecure = is("insecure", true) || is("verify", false);
        Tls {
            ca_file: path("cacert"),
            insecure,
            identity: path("cert").map(|it| (it.clone(), path("key").unwrap_or(it))),
        }
    }

    /// The URL that issues tokens.
    pub(crate) fn token_url(&self) -> Result<String, Error> {
        let url = self.get("auth_url").ok_or_else(|| match self.get("profile") {
            Some(profile) => Error::internal(format!(
                "the cloud in clouds.yaml uses `profile: {profile}`, but vendor profiles are not supported; \
                 add the vendor's `auth_url` to the cloud's `auth` section"
            )),
            None => Error::internal(
                "no OpenStack credentials were found; set OS_CLOUD, or OS_AUTH_URL and the other OS_* \
                 variables, for the plugin",
            ),
        })?;
        Ok(format!("{}/v3/auth/tokens", url.trim_end_matches('/').trim_end_matches("/v3")))
    }

    /// The request for a token.
    pub(crate) fn login(&self) -> Result<Value, Error> {
        if let Some(other) = self.get("auth_type").filter(|it| {
            !["password", "applicationcredential", "token"].contains(&it.trim_start_matches("v3"))
        }) {
            return Err(Error::internal(format!(
                "the auth_type `{other}` is not supported; use an application credential"
            )));
        }
        let identity = |method: &str, body: Value| json!({"methods": [method], method: body});
        if let Some(secret) = self.get("application_credential_secret") {
            let credential =
                match (self.get("application_credential_id"), self.get("application_credential_name")) {
                    (Some(id), _) => json!({"id": id, "secret": secret}),
                    (None, Some(name)) => json!({"name": name, "secret": secret, "user": self.user()?}),
                    (None, None) => return Err(missing("application_credential_id")),
                };
            // An application credential has its project, and may not ask for a scope.
            return Ok(json!({"auth": {"identity": identity("application_credential", credential)}}));
        }
        let identity = match (self.get("password"), self.get("token")) {
            (Some(password), _) => {
                let mut user = self.user()?;
                user["password"] = password.into();
                identity("password", json!({"user": user}))
            }
            (None, Some(token)) => identity("token", json!({"id": token})),
            (None, None) => return Err(missing("password")),
        };
        let project = match (
            self.get("project_id").or(self.get("tenant_id")),
            self.get("project_name").or(self.get("tenant_name")),
        ) {
            (Some(id), _) => json!({"id": id}),
            (None, Some(name)) => json!({"name": name, "domain": self.domain("project_")}),
            (None, None) => return Err(missing("project_name")),
        };
        Ok(json!({"auth": {"identity": identity, "scope": {"project": project}}}))
    }

    fn user(&self) -> Result<Value, Error> {
        let by_name = || Some(json!({"name": self.get("username")?, "domain": self.domain("user_")}));
        self.get("user_id").map(|id| json!({"id": id})).or_else(by_name).ok_or_else(|| missing("username"))
    }

    fn domain(&self, of: &str) -> Value {
        let keys = [(of, "id"), (of, "name"), ("", "id"), ("", "name")];
        keys.iter()
            .find_map(|(of, key)| Some(json!({*key: self.get(&format!("{of}domain_{key}"))?})))
            .unwrap_or(json!({"id": "default"}))
    }
}

fn missing(setting: &str) -> Error {
    Error::internal(format!(
        "the OpenStack credentials lack `{setting}`; add it to clouds.yaml, or set OS_{}",
        setting.to_uppercase()
    ))
}

fn settings_in(path: &Path, name: &str) -> Result<Option<BTreeMap<String, String>>, Error> {
    let shown = path.display();
    let bytes = spi::read_limited(path, MAX_FILE)
        .map_err(|it| Error::internal(format!("cannot read {shown}: {it}")))?;
    if bytes.len() > MAX_FILE {
        return Err(Error::internal(format!(
            "{shown} is larger than 1 MiB; remove the clouds that the plugin does not use"
        )));
    }
    // The parser's own message may quote a password.
    let converted = document::to_json(&shown.to_string(), &bytes, Yaml::Unsaid);
    let converted = converted.map_err(|_| {
        Error::internal(format!("{shown} is not valid YAML; check it with `openstack configuration show`"))
    })?;
    let all: Value = serde_json::from_str(&converted.json).unwrap_or_default();
    let Some(cloud) = all["clouds"][name].as_object() else { return Ok(None) };
    let scalar = |(key, value): (&String, &Value)| match value {
        Value::String(text) => Some((key.clone(), text.clone())),
        Value::Bool(_) | Value::Number(_) => Some((key.clone(), value.to_string())),
        _ => None,
    };
    Ok(Some(
        cloud
            .iter()
            .chain(cloud.get("auth").and_then(Value::as_object).into_iter().flatten())
            .filter_map(scalar)
            .collect(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vendor_profile_is_named_as_the_cause_of_a_missing_auth_url() {
        let home = tempfile::tempdir().expect("a directory");
        let file = home.path().join("clouds.yaml");
        let text = "clouds: {a: {profile: ovh}, b: {profile: ovh, auth: {auth_url: 'http://h'}}}";
        std::fs::write(&file, text).expect("a file");
        let token_url = |name: Option<&str>| {
            let var = |variable: &str| variable.starts_with("OS_CLIENT_").then(|| file.display().to_string());
            Cloud::find(name, var).expect("the cloud exists").token_url()
        };
        let message = token_url(Some("a")).expect_err("it has no URL").message;
        assert!(message.contains("`profile: ovh`") && message.contains("`auth_url`"), "{message}");
        assert_eq!(token_url(Some("b")).as_deref(), Ok("http://h/v3/auth/tokens"));
        assert!(token_url(None).expect_err("nothing is set").message.contains("no OpenStack credentials"));
    }

    #[test]
    fn a_named_cloud_comes_from_both_files_and_errors_never_quote_them() {
        let home = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| std::fs::write(home.path().join(name), text).expect("a file");
        let find = |name| {
            Cloud::find(Some(name), |variable| {
                let file = variable.strip_prefix("OS_CLIENT_")?.strip_suffix("_FILE")?;
                Some(home.path().join(file).display().to_string())
            })
        };
        write(
            "CONFIG",
            "clouds: {a: {verify: false, auth: {auth_url: 'http://h/v3/', username: u, project_name: p, domain_name: d}}}",
        );
        write("SECURE", "clouds: {a: {auth: {password: 1234}}}");
        let cloud = find("a").expect("it is there");
        assert!(cloud.tls().insecure);
        assert_eq!(cloud.token_url().as_deref(), Ok("http://h/v3/auth/tokens"));
        let user = json!({"name": "u", "password": "1234", "domain": {"name": "d"}});
        assert_eq!(cloud.login().expect("it is complete")["auth"]["identity"]["password"]["user"], user);
        assert!(find("b").err().expect("it is not there").message.contains("has no cloud `b`"));
        write("SECURE", "clouds: {a: {auth: {password: *planted}}}");
        assert!(!find("a").err().expect("it is invalid").message.contains("planted"));
    }
}
