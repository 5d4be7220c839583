//! The formats of AWS's Query protocols: forms in requests, XML in responses. Both are handled as JSON values.

use serde_json::{Map, Value};

/// Writes a request as a form. `member` is what precedes the index of a list item: nothing for EC2, `.member` for other services.
pub(crate) fn form(action: &str, version: &str, input: &Value, member: &str) -> String {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair("Action", action).append_pair("Version", version);
    let mut pending: Vec<(String, &Value)> =
        input.as_object().into_iter().flatten().map(|(k, v)| (k.clone(), v)).collect();
    pending.reverse();
    while let Some((key, value)) = pending.pop() {
        match value {
            Value::Null => {}
            Value::Object(fields) => {
                pending.extend(fields.iter().rev().map(|(name, it)| (format!("{key}.{name}"), it)))
            }
            Value::Array(items) => {
                pending.extend(
                    items.iter().enumerate().rev().map(|(at, it)| (format!("{key}{member}.{}", at + 1), it)),
                );
            }
            Value::String(text) => drop(form.append_pair(&key, text)),
            scalar => drop(form.append_pair(&key, &scalar.to_string())),
        }
    }
    // As the vendor's SDKs write them. Emulators encode a form again to check its signature.
    form.finish().replace('*', "%2A").replace("%7E", "~")
}

/// Reads an XML response. Names are capitalized, elements of `item` or `member` become lists, and all scalars are strings.
/// The name of the root element comes first.
pub(crate) fn read_xml(text: &str) -> Option<(String, Value)> {
    let document = roxmltree::Document::parse(text.trim_start()).ok()?;
    Some((document.root_element().tag_name().name().to_owned(), element(document.root_element())))
}

fn element(node: roxmltree::Node<'_, '_>) -> Value {
    let mut children = node.children().filter(roxmltree::Node::is_element).peekable();
    match children.peek().map(|it| it.tag_name().name()) {
        None => node.text().unwrap_or_default().into(),
        Some("item" | "member") => children.map(element).collect(),
        Some(_) => {
            let field = |it: roxmltree::Node<'_, '_>| {
                let mut name = it.tag_name().name().to_owned();
                name.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
                (name, element(it))
            };
            Value::Object(children.map(field).collect::<Map<_, _>>())
        }
    }
}

/// The items of a list. XML does not tell an empty list from an empty string.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A string, or nothing.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_stays_text_in_both_directions() {
        let input = json!({"Tag": [{"Key": "a&Action=b", "Value": " ü+"}]});
        assert_eq!(
            form("A", "1", &input, ""),
            "Action=A&Version=1&Tag.1.Key=a%26Action%3Db&Tag.1.Value=+%C3%BC%2B"
        );
        let xml =
            "<R xmlns='x'>\n<tagSet>\n<item><key>a&amp;&lt;</key><value> </value></item></tagSet><none/></R>";
        let read = json!({"TagSet": [{"Key": "a&<", "Value": " "}], "None": ""});
        assert_eq!(read_xml(xml), Some(("R".to_owned(), read)));
    }
}
