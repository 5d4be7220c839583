//! Runs `terraform validate` on a configuration that is not among the files.

use spi::{Class, Error};

use super::Applier;
use crate::configuration::{Configuration, Resources};

impl Applier {
    /// What Terraform has against a configuration that is not among its files.
    pub(crate) async fn check(
        &self,
        configuration: &Configuration,
    ) -> Result<Vec<crate::run_log::Diagnostic>, Error> {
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
        crate::run_log::validated(&answer.said).map_err(|_| {
            Error::new(Class::Unavailable, format!("terraform validate: {}", answer.errors.trim()))
        })
    }
}
