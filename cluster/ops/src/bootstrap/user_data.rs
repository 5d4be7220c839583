//! The user data with which a new machine bootstraps a cluster.

/// `documents` are the texts of spec files. `disposable` is the flag `--disposable-seed`.
pub fn script(documents: &[String], disposable: bool) -> String {
    let mut ends = (0..).map(|n| format!("end-of-groups-{n}"));
    let end = ends.find(|end| !documents.iter().any(|it| it.contains(end.as_str()))).unwrap_or_default();
    let disposable = if disposable { " --disposable-seed" } else { "" };
    let mut script =
        "#!/bin/sh\n# Bootstraps a self-managing cluster with this machine as its first manager.\nset -eu\n\
                      umask 077\nmkdir -p /etc/infrakit/groups\n"
            .to_owned();
    for (n, text) in documents.iter().enumerate() {
        // JSON is YAML, too.
        let text = text.trim_end();
        script.push_str(&format!("cat >/etc/infrakit/groups/{n:02}.yaml <<'{end}'\n{text}\n{end}\n"));
    }
    script.push_str(&format!("exec infrakit bootstrap /etc/infrakit/groups{disposable}\n"));
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_has_every_document_as_it_is() {
        let script = script(&["a: $b\nend-of-groups-0\n".into(), "{\"c\": '`'}".into()], true);
        assert!(script.starts_with("#!/bin/sh\n"));
        assert!(script.contains("/00.yaml <<'end-of-groups-1'\na: $b\nend-of-groups-0\nend-of-groups-1\n"));
        assert!(script.contains("/01.yaml <<'end-of-groups-1'\n{\"c\": '`'}\nend-of-groups-1\n"));
        assert!(script.ends_with("exec infrakit bootstrap /etc/infrakit/groups --disposable-seed\n"));
    }
}
