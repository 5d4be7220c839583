//! Finds text that was probably meant as a placeholder.

use super::piece::{Piece, Placeholder, Text};

const RESOURCE: &str = "write @depend('OBJECT/NAME/ID')@, with these quotes and capitals";
const SECRET: &str = "write secret://NAME";
const JOINING: &str = "write infrakit://join-token or infrakit://managers";

/// In lower case. `secret:/PATH` is missing, because that is how Docker mounts a volume named `secret`.
const SUSPECTS: [(&str, &str); 14] = [
    ("@depend(", RESOURCE),
    ("@depend (", RESOURCE),
    ("@depends(", RESOURCE),
    ("depend('", RESOURCE),
    ("/id')@", RESOURCE),
    ("secret://", SECRET),
    ("secrets://", SECRET),
    ("secert://", SECRET),
    ("secret//", SECRET),
    ("=secret:/", SECRET),
    ("infrakit://join", JOINING),
    ("infrakit://manager", JOINING),
    ("infrakit:/join-token", JOINING),
    ("infrakit:/managers", JOINING),
];

/// The first near miss, as a problem and its remedy. Only in an object can a reference omit its object's name.
pub fn near_miss(text: &str, is_in_object: bool) -> Option<(String, &'static str)> {
    let (found, remedy) = Text::parse(text).0.iter().find_map(|piece| match piece {
        Piece::Literal(text) => {
            let lower = text.to_ascii_lowercase();
            SUSPECTS.iter().find_map(|(word, remedy)| {
                let rest = &text[lower.find(word)?..];
                let is_computed = is_in_object && rest.starts_with("secret://{{");
                (!is_computed)
                    .then(|| (rest.chars().take_while(|it| *it != '\n').take(60).collect(), *remedy))
            })
        }
        Piece::Placeholder(Placeholder::Resource(it)) if it.object.is_none() && !is_in_object => {
            Some((piece.to_string(), RESOURCE))
        }
        _ => None,
    })?;
    Some((format!("`{found}` looks like a reference, but is not a valid one"), remedy))
}
