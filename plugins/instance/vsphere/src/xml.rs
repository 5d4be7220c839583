//! The XML of requests and replies, as a tree.

/// An element. The default stands for one that is missing.
#[derive(Clone, Default)]
pub(crate) struct Xml {
    name: String,
    /// The type of a reference if there is a text, and otherwise `xsi:type`.
    pub(crate) kind: String,
    pub(crate) text: String,
    pub(crate) children: Vec<Xml>,
}

static MISSING: Xml =
    Xml { name: String::new(), kind: String::new(), text: String::new(), children: Vec::new() };

pub(crate) fn value(name: &str, text: impl ToString) -> Xml {
    Xml { name: name.into(), text: text.to_string(), ..Xml::default() }
}

/// Left out of the request if the text is empty.
pub(crate) fn optional(name: &str, text: &str) -> Xml {
    if text.is_empty() { Xml::default() } else { value(name, text) }
}

/// A reference to a managed object.
pub(crate) fn reference(name: &str, kind: &str, id: &str) -> Xml {
    Xml { kind: kind.into(), ..value(name, id) }
}

/// vCenter requires the children in the order of its schema. `kind` is empty for the declared type.
pub(crate) fn object(name: &str, kind: &str, children: impl IntoIterator<Item = Xml>) -> Xml {
    Xml {
        name: name.into(),
        kind: kind.into(),
        text: String::new(),
        children: children.into_iter().collect(),
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
        .replace('\r', "&#13;")
}

impl Xml {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        fn converted(node: roxmltree::Node) -> Xml {
            let types = || node.attributes().filter(|it| it.name() == "type");
            Xml {
                name: node.tag_name().name().into(),
                kind: types()
                    .find(|it| it.namespace().is_none())
                    .or_else(|| types().next())
                    .map_or("", |it| it.value())
                    .into(),
                text: node.text().unwrap_or_default().into(),
                children: node.children().filter(roxmltree::Node::is_element).map(converted).collect(),
            }
        }
        Some(converted(roxmltree::Document::parse(text).ok()?.root_element()))
    }

    pub(crate) fn exists(&self) -> bool {
        !self.name.is_empty()
    }

    /// The same element under another name.
    pub(crate) fn named(&self, name: &str) -> Self {
        Self { name: name.into(), ..self.clone() }
    }

    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = &Self> {
        self.children.iter().filter(move |it| it.name == name)
    }

    /// The first element at a path such as `a/b`.
    pub(crate) fn at(&self, path: &str) -> &Self {
        path.split('/')
            .fold(self, |parent, name| parent.children.iter().find(|it| it.name == name).unwrap_or(&MISSING))
    }

    /// A property of an `ObjectContent`.
    pub(crate) fn property(&self, name: &str) -> &Self {
        self.all("propSet").find(|it| it.at("name").text == name).map_or(&MISSING, |it| it.at("val"))
    }

    pub(crate) fn written(&self) -> String {
        let attribute = match self.kind.as_str() {
            _ if !self.exists() => return String::new(),
            "" => String::new(),
            kind if kind.starts_with("xsd:") || self.text.is_empty() => {
                format!(r#" xsi:type="{}""#, escaped(kind))
            }
            kind => format!(r#" type="{}""#, escaped(kind)),
        };
        let content: String = self.children.iter().map(Self::written).collect();
        format!("<{0}{attribute}>{1}{content}</{0}>", self.name, escaped(&self.text))
    }
}
