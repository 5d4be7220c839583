//! `infrakit metadata` and `infrakit event`, where each path begins with the object that has it.

use crate::report::{self, Failure};

/// The options of those verbs that the next word belongs to.
const WITH_VALUE: [&str; 6] = ["--retry", "--timeout", "--view", "--plugins-dir", "--output", "-o"];

/// A verb and its words as `infrakit local` takes them. None if it lists the top of the tree, which has the objects.
pub(super) fn object_first(words: &[String], objects: &[String]) -> Result<Option<Vec<String>>, Failure> {
    let (mut named, mut rest) = (None, words[..1].to_vec());
    for (before, word) in words.iter().zip(&words[1..]) {
        if word.starts_with('-') || WITH_VALUE.contains(&before.as_str()) {
            rest.push(word.clone());
            continue;
        }
        let below =
            |object: &str| word.strip_prefix(object).filter(|it| it.is_empty() || it.starts_with('/'));
        let fitting = objects.iter().filter_map(|object| Some((object, below(object)?)));
        let (object, path) = fitting.max_by_key(|(object, _)| object.len()).ok_or_else(|| {
            Failure::new(format!(
                "path `{word}` does not start with the name of a plugin object (PLUGIN or PLUGIN/TYPE)"
            ))
            .remedy("run `infrakit local` to list plugin objects and their commands")
            .exit(report::NOT_FOUND)
        })?;
        if let Some(other) = named.replace(object).filter(|other| *other != object) {
            return Err(Failure::usage(format!(
                "all paths must start with the same plugin object (PLUGIN or PLUGIN/TYPE), but they name \
                 both `{other}` and `{object}`"
            ))
            .remedy("run a separate command for each object"));
        }
        rest.extend(Some(path.trim_start_matches('/').to_owned()).filter(|it| !it.is_empty()));
    }
    match named {
        Some(object) => Ok(Some([vec![object.clone()], rest].concat())),
        None if ["keys", "topics"].contains(&words[0].as_str()) => Ok(None),
        None => {
            Err(Failure::usage("a path is missing").remedy("write OBJECT/PATH, such as group/vars/region"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_belongs_to_the_longest_object_that_it_begins_with() {
        let split = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let read = |line| object_first(&split(line), &split("group group/vars time")).map_err(|it| it.exit);
        assert_eq!(read("cat --retry 1s group/vars/a/b"), Ok(Some(split("group/vars cat --retry 1s a/b"))));
        assert_eq!(read("tail group/varsity/"), Ok(Some(split("group tail varsity/"))));
        assert_eq!(read("keys -a time"), Ok(Some(split("time keys -a"))));
        assert_eq!(read("keys -a"), Ok(None));
        assert_eq!(read("cat timer/now"), Err(report::NOT_FOUND));
        assert_eq!(read("cat time/now group/a"), Err(report::USAGE));
        assert_eq!(read("cat"), Err(report::USAGE));
    }
}
