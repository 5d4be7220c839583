//! Takes the items out of a reply with a listing while it arrives, so that nobody holds all of its text.
//!
//! It only finds where items begin and end. Whether anything is JSON is said by whoever reads an item, or the rest.

/// The keys that lead to the items, as nearly every plugin writes them. Under other spellings, they stay in the rest.
const PATH: [&[u8]; 2] = [b"\"result\"", b"\"Descriptions\""];

/// Where it is in a reply.
#[derive(Default)]
pub(super) struct Splitter {
    /// The reply so far, with `mark` in the place of all items.
    rest: Vec<u8>,
    mark: String,
    item: Vec<u8>,
    place: Place,
    /// How many brackets are open, and how many of them are on the way to the items.
    depth: usize,
    on_path: usize,
    in_text: bool,
    is_escaped: bool,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Place {
    #[default]
    Before,
    FirstItem,
    NextItem,
    Behind,
}

impl Splitter {
    /// `mark` is a JSON value that no plugin can know.
    pub(super) fn new(mark: &str) -> Self {
        Self { mark: mark.to_owned(), ..Self::default() }
    }

    /// Reads the next piece of the reply, and gives every item that ends in it to `each`.
    pub(super) fn push<E>(
        &mut self,
        piece: &[u8],
        mut each: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut from = 0;
        for (at, byte) in piece.iter().enumerate() {
            if self.in_text {
                self.in_text = self.is_escaped || *byte != b'"';
                self.is_escaped = !self.is_escaped && *byte == b'\\';
                continue;
            }
            match (byte, self.place) {
                (_, Place::Behind) => break,
                (b'"', _) => self.in_text = true,
                (b'{' | b'[', Place::Before) => {
                    self.rest.extend_from_slice(&piece[from..at]);
                    self.open(*byte);
                    from = at + 1;
                }
                (b'{' | b'[', _) => self.depth += 1,
                (b',' | b']', Place::FirstItem | Place::NextItem) if self.depth == PATH.len() + 1 => {
                    self.item.extend_from_slice(&piece[from..at]);
                    let (item, ends) = (self.item.trim_ascii(), *byte == b']');
                    if !(ends && item.is_empty() && self.place == Place::FirstItem) {
                        each(item)?;
                    }
                    self.item.clear();
                    (self.place, from) = if ends { (Place::Behind, at) } else { (Place::NextItem, at + 1) };
                }
                (b'}' | b']', _) => {
                    self.depth = self.depth.saturating_sub(1);
                    self.on_path = self.on_path.min(self.depth);
                }
                _ => {}
            }
        }
        match self.place {
            Place::Before | Place::Behind => self.rest.extend_from_slice(&piece[from..]),
            Place::FirstItem | Place::NextItem => self.item.extend_from_slice(&piece[from..]),
        }
        Ok(())
    }

    fn open(&mut self, bracket: u8) {
        let key = self.rest.trim_ascii_end().strip_suffix(b":").unwrap_or_default().trim_ascii_end();
        let leads_on = self.on_path == self.depth
            && bracket == if self.depth < PATH.len() { b'{' } else { b'[' }
            && self.depth.checked_sub(1).is_none_or(|at| key.ends_with(PATH[at]));
        self.rest.push(bracket);
        self.depth += 1;
        self.on_path += usize::from(leads_on);
        if self.on_path > PATH.len() {
            self.rest.extend_from_slice(self.mark.as_bytes());
            self.place = Place::FirstItem;
        }
    }

    /// The reply without its items.
    pub(super) fn rest(self) -> Vec<u8> {
        self.rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_the_same_wherever_a_reply_is_cut_into_pieces() {
        let awkward = r#"{"ID":"a\"],","P":[{"Descriptions":[1,2]},"\\"]}"#;
        let whole =
            format!(r#"{{"id":[1],"result" : {{"T":{{}},"Descriptions": [ {awkward} , null,7 ]}}}}["#);
        for (reply, items, rest) in [
            (
                &*whole,
                &[awkward, "null", "7"][..],
                Some(r#"{"id":[1],"result" : {"T":{},"Descriptions": [M]}}["#),
            ),
            (r#"{"result":{"Descriptions":[ ]}}"#, &[], Some(r#"{"result":{"Descriptions":[M]}}"#)),
            (r#"{"result":{"Descriptions":[1,]}}"#, &["1", ""], Some(r#"{"result":{"Descriptions":[M]}}"#)),
            (r#"{"result":{"Descriptions":[1,{"ID""#, &["1"], Some(r#"{"result":{"Descriptions":[M"#)),
            (r#"{"result":{},"error":{"Descriptions":[1]}}"#, &[], None),
            (r#"{"result":{"descriptions":[1],"Descriptions":{"a":[2]}}}"#, &[], None),
            ("]]}[[[[1]]]]", &[], None),
        ] {
            for size in 1..=reply.len() {
                let (mut splitter, mut found) = (Splitter::new("M"), Vec::new());
                for piece in reply.as_bytes().chunks(size) {
                    let pushed =
                        splitter.push(piece, |it| str::from_utf8(it).map(|it| found.push(it.to_owned())));
                    pushed.expect("it is text");
                }
                assert_eq!(found, items, "{reply} in pieces of {size}");
                assert_eq!(splitter.rest(), rest.unwrap_or(reply).as_bytes(), "{reply} in pieces of {size}");
            }
        }
    }
}
