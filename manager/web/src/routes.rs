//! The routes of the JSON API, read from the `.proto` files.

use std::sync::LazyLock;

use bytes::Bytes;
use http::Method;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use prost_reflect::{DescriptorPool, MethodDescriptor};

const PACKAGE: &str = "infrakit.v1";

/// One way to call a gRPC method.
pub(crate) struct Route {
    pub(crate) verb: Method,
    /// Such as `/v1/groups/{group}`.
    pub(crate) template: String,
    /// The request fields that the route sets, each with a text that may use the path's variables.
    pub(crate) fixed: Vec<(String, String)>,
    pub(crate) method: MethodDescriptor,
    /// Such as `/infrakit.v1.Groups/Describe`.
    pub(crate) grpc_path: String,
    /// A streamed message, and its JSON.
    pub(crate) last_conversion: Mutex<Option<(Bytes, Bytes)>>,
}

pub(crate) enum Found {
    /// The route, and the values of its fixed fields.
    Route(&'static Route, Vec<(&'static str, String)>),
    /// The path exists with these verbs only.
    OtherVerbs(Vec<&'static str>),
    Nothing,
}

/// Each method's resource-style routes, followed by its route under `/v1/rpc`.
pub(crate) fn all() -> &'static [Route] {
    static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
        let pool = DescriptorPool::decode(api::DESCRIPTORS).expect("the build has compiled the descriptors");
        let option = pool.get_extension_by_name("infrakit.v1.http").expect("common.proto declares it");
        let mut routes = Vec::new();
        for service in pool.services().filter(|it| it.package_name() == PACKAGE) {
            for method in service.methods() {
                let options = method.options();
                let declared = options.get_extension(&option);
                let declared = declared.as_list().into_iter().flatten().filter_map(|it| it.as_str());
                let generic = format!("POST /v1/rpc/{}.{}", service.name(), method.name());
                routes.extend(declared.chain([&*generic]).map(|it| Route::parse(it, &method)));
            }
        }
        routes
    });
    &ROUTES
}

pub(crate) fn find(verb: &Method, path: &str) -> Found {
    let mut other_verbs = Vec::new();
    for route in all() {
        match route.values_for(path) {
            Some(values) if route.verb == verb => return Found::Route(route, values),
            Some(_) => other_verbs.push(route.verb.as_str()),
            None => {}
        }
    }
    if other_verbs.is_empty() { Found::Nothing } else { Found::OtherVerbs(other_verbs) }
}

fn variable(segment: &str) -> Option<&str> {
    segment.strip_prefix('{')?.strip_suffix('}')
}

impl Route {
    fn parse(declared: &str, method: &MethodDescriptor) -> Self {
        let (verb, target) = declared.split_once(' ').expect("a route has a verb and a path");
        let (template, query) = target.split_once('?').unwrap_or((target, ""));
        let mut fixed: Vec<_> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let plain = template.split('/').filter(|it| !query.contains(it));
        fixed.extend(plain.filter_map(|it| Some((variable(it)?.to_owned(), it.to_owned()))));
        Self {
            verb: verb.parse().expect("a route starts with an HTTP verb"),
            template: template.to_owned(),
            fixed,
            grpc_path: format!("/{}/{}", method.parent_service().full_name(), method.name()),
            method: method.clone(),
            last_conversion: Mutex::default(),
        }
    }

    pub(crate) fn variables(&self) -> impl Iterator<Item = &str> {
        self.template.split('/').filter_map(variable)
    }

    /// The values of the fixed fields, if the path matches.
    fn values_for(&self, path: &str) -> Option<Vec<(&str, String)>> {
        let (mut segments, mut variables) = (path.split('/'), Vec::new());
        for expected in self.template.split('/') {
            match (variable(expected), segments.next()?) {
                (Some(name), value) if !value.is_empty() => variables.push((name, value)),
                (None, value) if value == expected => {}
                _ => return None,
            }
        }
        // The values are decoded last, so that one cannot contain another variable.
        let fill = |text: &str| {
            let part =
                |it| variables.iter().find(|(name, _)| variable(it) == Some(name)).map_or(it, |it| it.1);
            let encoded = text.split('/').map(part).collect::<Vec<_>>().join("/");
            percent_decode_str(&encoded).decode_utf8_lossy().into_owned()
        };
        let values = || self.fixed.iter().map(|(field, text)| (field.as_str(), fill(text))).collect();
        segments.next().is_none().then(values)
    }

    /// Such as `Groups.Describe`.
    pub(crate) fn name(&self) -> String {
        format!("{}.{}", self.method.parent_service().name(), self.method.name())
    }

    pub(crate) fn is_generic(&self) -> bool {
        self.template.starts_with("/v1/rpc/")
    }

    pub(crate) fn is_public(&self) -> bool {
        api::required_role(&self.grpc_path).is_none()
    }

    pub(crate) fn takes_body(&self) -> bool {
        self.verb == Method::POST || self.verb == Method::PUT
    }

    pub(crate) fn has_request_id(&self) -> bool {
        self.method.input().get_field_by_name("request_id").is_some()
    }

    /// A field whose default would do harm. Protobuf cannot tell a missing size from 0, which would empty the group.
    pub(crate) fn required_field(&self) -> Option<&'static str> {
        match &*self.name() {
            "Groups.Scale" => Some("size"),
            "Secrets.Set" | "Variables.Set" => Some("value"),
            "Nodes.SetRole" => Some("role"),
            "Groups.SettleStrays" => Some("fate"),
            _ => None,
        }
    }

    /// Whether a spec file in YAML can be the body.
    pub(crate) fn takes_yaml(&self) -> bool {
        self.takes_body() && self.method.input().get_field_by_name("text").is_some()
    }

    /// Whether it streams a state, so that each message replaces the one before.
    pub(crate) fn is_watch(&self) -> bool {
        self.method.name().starts_with("Watch")
    }

    pub(crate) fn is_event_stream(&self) -> bool {
        self.grpc_path == "/infrakit.v1.Cluster/Events"
    }

    /// Whether the reply is a document in another program's format.
    pub(crate) fn returns_document(&self) -> bool {
        self.method.output().name() == "JsonDocument"
    }

    /// The content type of a reply that is text instead of JSON.
    pub(crate) fn text_type(&self) -> Option<&'static str> {
        (self.method.output().name() == "OpenMetrics")
            .then_some("application/openmetrics-text; version=1.0.0; charset=utf-8")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn fields(verb: Method, path: &str) -> (String, Vec<(&'static str, String)>) {
        let Found::Route(route, values) = find(&verb, path) else { panic!("no route for {path}") };
        (route.name(), values)
    }

    #[test]
    fn every_route_is_unique_and_sets_fields_that_exist() {
        let mut seen = BTreeSet::new();
        for route in all() {
            assert!(seen.insert((route.verb.as_str(), &route.template)), "{}", route.template);
            for (field, _) in &route.fixed {
                assert!(route.method.input().get_field_by_name(field).is_some(), "{}", route.template);
            }
        }
    }

    #[test]
    fn a_get_changes_nothing() {
        for route in all().iter().filter(|it| it.verb == Method::GET && it.name() != "Access.ListTokens") {
            assert_eq!(api::required_role(&route.grpc_path), Some(model::Role::Viewer), "{}", route.template);
        }
    }

    #[test]
    fn path_variables_are_decoded_and_stay_text() {
        let key = vec![("key", "infrakit/a b".to_owned())];
        assert_eq!(fields(Method::GET, "/v1/variables/infrakit%2Fa%20b"), ("Variables.Get".into(), key));
        let (_, values) = fields(Method::GET, "/v1/groups/{slot}/members/3%26order=DESTROY");
        assert_eq!(values, [("member", "{slot}/3&order=DESTROY".to_owned())]);
    }

    #[test]
    fn a_wrong_verb_differs_from_a_wrong_path() {
        assert!(matches!(find(&Method::PUT, "/v1/groups/web"), Found::OtherVerbs(it) if it.len() == 2));
        for path in ["/v1/groups/", "/v1/groups/web/nothing", "/v1/rpc/CloudProvider.NodeGroups"] {
            assert!(matches!(find(&Method::GET, path), Found::Nothing), "{path}");
        }
    }
}
