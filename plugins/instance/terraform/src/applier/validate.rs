//! Runs `terraform validate` on a configuration that is not among the files.

use std::sync::Arc;

use kit::operations::CALL_TIMEOUT;
use spi::{Class, Error};
use tokio::time::Instant;

use super::Applier;
use crate::configuration::{Configuration, Resources};
use crate::run_log::{Diagnostic, validated};

impl Applier {
    /// The errors that Terraform finds in a configuration. A large provider takes longer to start than a call may take, so the
    /// work continues for a repeated call.
    pub(crate) async fn check(
        self: &Arc<Self>,
        configuration: Configuration,
    ) -> Result<Vec<Diagnostic>, Error> {
        let key = serde_json::to_string(&(self.directory.fingerprint()?, &configuration))
            .map_err(Error::internal)?;
        let applier = Arc::clone(self);
        let work = async move { applier.validate(&configuration).await };
        self.validations.run(&key, "terraform validate", Instant::now() + CALL_TIMEOUT, work).await
    }

    async fn validate(&self, configuration: &Configuration) -> Result<Vec<Diagnostic>, Error> {
        let copy = self.directory.copy()?;
        let write = |name: &str, resource: &Resources| {
            let path = copy.path().join(format!("{name}.tf.json"));
            let text = serde_json::json!({ "resource": resource }).to_string();
            // In the copy it is a link to the file itself.
            let _ = std::fs::remove_file(&path);
            std::fs::write(&path, text)
                .map_err(|error| Error::internal(format!("{}: {error}", path.display())))
        };
        write("machine", &configuration.resource)?;
        for (name, resource) in configuration.note.iter().flat_map(|it| &it.beside) {
            write(name, resource)?;
        }
        let answer = self.terraform.ask(copy.path(), &["validate", "-json"]).await?;
        validated(&answer.said).map_err(|_| {
            Error::new(Class::Unavailable, format!("terraform validate: {}", answer.errors.trim()))
        })
    }
}
