//! The Kubernetes API.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_ok};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{ConfigMap, Node, PersistentVolume, Pod};
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::{DeleteParams, EvictParams, ListParams, Patch, PatchParams};
use kube::client::Body;
use kube::client::middleware::BaseUriLayer;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tower::Layer;

use crate::connect::{TIMEOUT, root_cause};
use crate::version::Version;

pub(crate) const SYSTEM: &str = "kube-system";
pub(crate) const ADMINS: &str = "kubeadm:cluster-admins";
/// A large cluster takes longer to list all objects of a kind than to answer other requests.
pub(crate) const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// Connections to the API servers of one cluster.
#[derive(Clone)]
pub(crate) struct ApiServers {
    tls: Arc<ClientConfig>,
    http: HttpClient<HttpsConnector<HttpConnector>, Body>,
    port: u16,
}

/// An API server that was ready a moment ago.
#[derive(Clone)]
pub(crate) struct ApiServer {
    pub(crate) address: IpAddr,
    pub(crate) client: kube::Client,
}

pub(crate) async fn timed<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, String> {
    within(TIMEOUT, request).await
}

pub(crate) async fn within<T>(
    timeout: Duration,
    request: impl Future<Output = kube::Result<T>>,
) -> Result<T, String> {
    match tokio::time::timeout(timeout, request).await {
        Ok(result) => result.map_err(explain),
        Err(_) => Err(format!("no response within {timeout:?}")),
    }
}

/// All objects that the parameters select, as a consistent read.
pub(crate) async fn list<K>(objects: Api<K>, params: ListParams) -> Result<Vec<K>, String>
where
    K: Clone + std::fmt::Debug + serde::de::DeserializeOwned,
{
    Ok(within(LIST_TIMEOUT, objects.list(&params)).await?.items)
}

pub(crate) fn explain(error: kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message,
        other => root_cause(&other),
    }
}

pub(crate) fn ignore_missing<T>(result: kube::Result<T>) -> kube::Result<()> {
    match result {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        other => other.map(drop),
    }
}

impl ApiServers {
    pub(crate) fn new(tls: ClientConfig, port: u16) -> Self {
        let tls = Arc::new(tls);
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let http = HttpClient::builder(TokioExecutor::new()).build(HttpsConnector::from((tcp, tls.clone())));
        Self { tls, http, port }
    }

    /// The server at this address, if it reports that it is ready.
    pub(crate) async fn at(&self, address: IpAddr) -> Result<ApiServer, String> {
        let base = format!("https://{}", SocketAddr::new(address, self.port))
            .parse()
            .map_err(|it| root_cause(&it))?;
        let client = kube::Client::new(BaseUriLayer::new(base).layer(self.http.clone()), SYSTEM);
        let request = http::Request::get("/readyz").body(Vec::new()).map_err(|it| root_cause(&it))?;
        match timed(client.request_text(request)).await {
            Ok(_) => Ok(ApiServer { address, client }),
            // The body lists every check, and marks the failed ones.
            Err(why) => Err(why.lines().find_map(|it| it.strip_prefix("[-]")).unwrap_or(&why).to_owned()),
        }
    }

    /// The first server that reports that it is ready.
    pub(crate) async fn any(&self, addresses: &[IpAddr]) -> Result<ApiServer, String> {
        if addresses.is_empty() {
            return Err("the control plane has no addresses".into());
        }
        let probe = |at: IpAddr| {
            Box::pin(async move {
                self.at(at).await.map_err(|why| format!("no API server is ready ({at}: {why})"))
            })
        };
        Ok(select_ok(addresses.iter().copied().map(probe).collect::<Vec<_>>()).await?.0)
    }

    /// Whether `endpoint` leads to another server than the one at `address`. A load balancer gets several attempts.
    pub(crate) async fn reaches_another(&self, endpoint: &str, address: IpAddr) -> bool {
        const ATTEMPTS: usize = 12;
        let Some(own) = self.certificate_at(&SocketAddr::new(address, self.port).to_string()).await else {
            return false;
        };
        let found = join_all((0..ATTEMPTS).map(|_| self.certificate_at(endpoint))).await;
        found.into_iter().flatten().any(|it| it != own)
    }

    /// The validity of a server's certificate. kubeadm issues all certificates of a machine together.
    pub(crate) async fn certificate(&self, address: IpAddr) -> Option<(Timestamp, Timestamp)> {
        crate::keys::validity(&self.certificate_at(&SocketAddr::new(address, self.port).to_string()).await?)
    }

    /// `server` is `HOST:PORT`.
    async fn certificate_at(&self, server: &str) -> Option<Vec<u8>> {
        // A resumed session would report the certificate from before a renewal.
        let mut tls = ClientConfig::clone(&self.tls);
        tls.resumption = rustls::client::Resumption::disabled();
        // Every API server's certificate has this name.
        let name = ServerName::try_from("kubernetes").ok()?;
        let connecting = async {
            TlsConnector::from(Arc::new(tls)).connect(name, TcpStream::connect(server).await?).await
        };
        let stream = tokio::time::timeout(TIMEOUT, connecting).await.ok()?.ok()?;
        Some(stream.get_ref().1.peer_certificates()?.first()?.to_vec())
    }
}

impl ApiServer {
    #[cfg(test)]
    pub(crate) fn with_client(client: kube::Client) -> Self {
        Self { address: std::net::Ipv4Addr::LOCALHOST.into(), client }
    }

    /// The objects of one kind in all namespaces.
    pub(crate) fn all<K: kube::Resource<DynamicType = ()>>(&self) -> Api<K> {
        Api::all(self.client.clone())
    }

    /// The objects of one kind in `kube-system`.
    pub(crate) fn in_system<K>(&self) -> Api<K>
    where
        K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), SYSTEM)
    }

    fn nodes(&self) -> Api<Node> {
        self.all()
    }

    pub(crate) async fn node(&self, name: &str) -> Result<Option<Node>, String> {
        timed(self.nodes().get_opt(name)).await
    }

    pub(crate) async fn nodes_with(&self, labels: &str) -> Result<Vec<Node>, String> {
        Ok(timed(self.nodes().list(&ListParams::default().labels(labels))).await?.items)
    }

    pub(crate) async fn patch_node(&self, name: &str, patch: Value) -> Result<(), String> {
        timed(self.nodes().patch(name, &PatchParams::default(), &Patch::Merge(patch))).await.map(drop)
    }

    pub(crate) async fn delete_node(&self, name: &str) -> Result<(), String> {
        timed(async { ignore_missing(self.nodes().delete(name, &DeleteParams::default()).await) }).await?;
        tracing::info!(node = name, "deleted the Node of a machine that no longer exists");
        Ok(())
    }

    pub(crate) async fn pods_on(&self, node: &str) -> Result<Vec<Pod>, String> {
        let on_node = ListParams::default().fields(&format!("spec.nodeName={node}"));
        Ok(timed(Api::<Pod>::all(self.client.clone()).list(&on_node)).await?.items)
    }

    /// An error has Kubernetes' explanation, which names the PodDisruptionBudget that forbids the eviction.
    pub(crate) async fn evict(&self, namespace: &str, pod: &str) -> Result<(), String> {
        let evict = async {
            let pods = Api::<Pod>::namespaced(self.client.clone(), namespace);
            let mut result = ignore_missing(pods.evict(pod, &EvictParams::default()).await);
            if let Err(kube::Error::Api(status)) = &mut result
                && let Some(cause) = status.details.as_ref().and_then(|it| it.causes.first())
            {
                status.message = cause.message.clone();
            }
            result
        };
        timed(evict).await
    }

    pub(crate) async fn has_config_map(&self, name: &str) -> Result<bool, String> {
        Ok(timed(self.in_system::<ConfigMap>().get_opt(name)).await?.is_some())
    }

    /// Creates or updates an object in `kube-system` with these fields.
    pub(crate) async fn apply<K>(&self, name: &str, mut fields: Value) -> Result<(), String>
    where
        K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
            + Clone
            + std::fmt::Debug
            + serde::de::DeserializeOwned,
    {
        fields["apiVersion"] = K::api_version(&()).into();
        fields["kind"] = K::kind(&()).into();
        fields["metadata"]["name"] = name.into();
        let objects = self.in_system::<K>();
        timed(objects.patch(name, &PatchParams::apply("infrakit").force(), &Patch::Apply(fields)))
            .await
            .map(drop)
    }

    /// Creates the binding that `kubeadm upgrade apply` would, because the flavor upgrades with `kubeadm join`. Since May 2026,
    /// kubeadm's releases put the API server's kubelet certificate in no group, and `kubectl logs` fails without this binding.
    pub(crate) async fn create_role_bindings(&self) -> Result<(), String> {
        let user = ("User", "kube-apiserver-kubelet-client");
        self.create_binding("kubeadm:apiserver-kubelet-client", "system:kubelet-api-admin", user).await
    }

    /// A control-plane machine cannot join without this binding.
    pub(crate) async fn create_admin_binding(&self) -> Result<(), String> {
        self.create_binding(ADMINS, "cluster-admin", ("Group", ADMINS)).await
    }

    /// An existing binding is left as it is.
    async fn create_binding(
        &self,
        name: &str,
        role: &str,
        (kind, subject): (&str, &str),
    ) -> Result<(), String> {
        const GROUP: &str = "rbac.authorization.k8s.io";
        let bindings = self.all::<ClusterRoleBinding>();
        if timed(bindings.get_opt(name)).await?.is_some() {
            return Ok(());
        }
        let binding = Patch::Apply(json!({
            "apiVersion": format!("{GROUP}/v1"),
            "kind": "ClusterRoleBinding",
            "metadata": {"name": name},
            "roleRef": {"apiGroup": GROUP, "kind": "ClusterRole", "name": role},
            "subjects": [{"apiGroup": GROUP, "kind": kind, "name": subject}],
        }));
        timed(bindings.patch(name, &PatchParams::apply("infrakit"), &binding)).await.map(drop)
    }

    pub(crate) async fn static_pods_on(&self, node: &str) -> Result<Vec<Pod>, String> {
        let on_node =
            ListParams::default().labels("tier=control-plane").fields(&format!("spec.nodeName={node}"));
        Ok(timed(self.in_system::<Pod>().list(&on_node)).await?.items)
    }

    pub(crate) async fn volumes(&self) -> Result<Vec<PersistentVolume>, String> {
        Ok(timed(self.all().list(&ListParams::default())).await?.items)
    }

    /// Sets the tag of kube-proxy's image, unless there is no kube-proxy or its tag is not a plain version.
    pub(crate) async fn upgrade_kube_proxy(&self, version: Version) -> Result<(), String> {
        const NAME: &str = "kube-proxy";
        let sets = self.in_system::<DaemonSet>();
        let pod = timed(sets.get_opt(NAME)).await?.and_then(|it| it.spec?.template.spec);
        let image = pod
            .and_then(|it| it.containers.into_iter().find(|it| it.name == NAME)?.image)
            .unwrap_or_default();
        let Some((repository, tag)) = image.rsplit_once(':') else { return Ok(()) };
        if !tag.parse().is_ok_and(|it: Version| it != version) {
            return Ok(());
        }
        let container = json!({"name": NAME, "image": format!("{repository}:{version}")});
        let patch = Patch::Strategic(json!({"spec": {"template": {"spec": {"containers": [container]}}}}));
        timed(sets.patch(NAME, &PatchParams::default(), &patch)).await?;
        tracing::info!(%version, "upgraded kube-proxy");
        Ok(())
    }
}
