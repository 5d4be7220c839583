//! The argument that names a cluster's file.

use std::path::PathBuf;

use clap::Args;
use cluster_ops::spec::declared::Declared;
use cluster_ops::spec::file::ClusterFile;

use crate::files::Reading;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct Source {
    /// The file with `kind: cluster`
    file: PathBuf,
    #[command(flatten)]
    reading: Reading,
}

impl Source {
    pub(super) async fn read(&self) -> Result<ClusterFile, Failure> {
        let text = self.reading.read(&self.file).await;
        let text = text.map_err(|it| {
            if it.remedy.is_empty() && !self.file.exists() {
                it.remedy("pass the cluster's file, such as prod.yaml")
            } else {
                it
            }
        })?;
        Declared::in_texts(&[text], self.reading.version())?.cluster()?.ok_or_else(|| {
            Failure::new(format!("{} is not a cluster's file", self.file.display()))
                .remedy("write one with `infrakit cluster init`; for a file with groups, use `infrakit apply` or `bootstrap`")
                .exit(report::INVALID_FILE)
        })
    }
}
