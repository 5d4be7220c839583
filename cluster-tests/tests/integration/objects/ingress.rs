//! `ingress`, with the simulator's `L4` load balancers.

use std::sync::{Arc, Mutex};

use spi::{Error, LoadBalancer, Route, RouteSource};

use super::*;

pub(super) fn spec(name: &str, balancer: &str, port: u32) -> String {
    format!(
        "kind: ingress\nmetadata: {{name: {name}}}\noptions: {{SyncInterval: 200ms, DrainTimeout: 300ms}}\nproperties:\n  \
         - L4Plugin: simulator/{balancer}\n    \
           Routes: [{{LoadBalancerPort: {port}, LoadBalancerProtocol: http, Port: 8080, Protocol: http}}]\n    \
           Backends: {{Groups: [group/web]}}\n"
    )
}

fn tcp(port: u32) -> Route {
    let (protocol, load_balancer_protocol) = ("TCP".to_owned(), "TCP".to_owned());
    Route { port, protocol, load_balancer_port: port, load_balancer_protocol, ..Route::default() }
}

async fn ports(balancer: &impl LoadBalancer) -> Vec<u32> {
    let mut ports: Vec<u32> =
        balancer.routes().await.expect("routes").iter().map(|it| it.load_balancer_port).collect();
    ports.sort_unstable();
    ports
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_an_ingress_leaves_the_group_of_its_name_and_what_others_added() {
    let cluster = Cluster::of(1).await;
    let balancer = simulator(&cluster).load_balancer("lb1");
    balancer.publish(&tcp(22)).await.expect("a route");
    balancer.register(&["by-hand".into()]).await.expect("a backend");
    let stack = |image| format!("{}---\n{}", group("web", 3, image), spec("web", "lb1", 80));
    for image in ["v1", "v2"] {
        apply(&cluster, &stack(image));
        let mut expected: Vec<_> = instances(&cluster, "compute")
            .await
            .into_iter()
            .map(|it| it.id)
            .chain(["by-hand".into()])
            .collect();
        expected.sort();
        assert_eq!((ports(&balancer).await, balancer.backends().await), (vec![22, 80], Ok(expected)));
    }
    run(&cluster, 0, "plan - --detailed-exitcode", &stack("v2"));
    balancer.unpublish(80).await.expect("it is removed");
    until("the route is restored", async || (ports(&balancer).await == [22, 80]).then_some(())).await;
    assert!(run(&cluster, 0, "why ingress/web", "").contains("routed port 80 of simulator/lb1"));

    for line in ["delete group/web --yes", "group destroy web --yes", "group free web --yes"] {
        assert_refused(&cluster, 6, line, "", "group/web is used by ingress/web");
    }
    run(&cluster, 0, "delete ingress/web --yes --wait", "");
    assert_eq!((ports(&balancer).await, balancer.backends().await), (vec![22], Ok(vec!["by-hand".into()])));
    assert_eq!(cluster.settles("web", 3).await.revision, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_specs_are_refused_at_plan_time_and_nothing_of_their_file_is_applied() {
    let cluster = Cluster::of(1).await;
    let (web, one) = (group("web", 1, "v1"), spec("a", "lb1", 80));
    for (objects, reason) in [
        (one.replace("Protocol: http}", "Protocol: gopher}"), "expected one of HTTP, HTTPS, TCP, SSL, UDP"),
        (
            one.replace("LoadBalancerProtocol: http", "LoadBalancerProtocol: https"),
            "HTTPS needs a certificate",
        ),
        (one.replace("group/web", "group/wbe"), "ingress/a refers to group/wbe, which does not exist"),
        (format!("{one}---\n{}", spec("b", "lb1", 80)), "both claim port 80 of simulator/lb1"),
        (format!("{one}---\n{}", spec("b", "lb1", 81)), "both claim the backends of simulator/lb1"),
        (
            one.replace("SyncInterval: 200ms", "SourceKeySelector: '\\{\\{ if \\}\\}'"),
            "the key selector is invalid",
        ),
    ] {
        for line in ["plan -", "apply -"] {
            assert_refused(&cluster, 65, line, &format!("{web}---\n{objects}"), reason);
        }
    }
    assert_eq!(run(&cluster, 0, "get -o name", ""), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_stays_while_its_load_balancer_cannot_deregister_it() {
    let cluster = Cluster::of(1).await;
    let other = cluster.plugins_dir().display().to_string();
    let arguments = ["plugin", "start", "simulator:edge", "--plugins-dir", &other];
    let mut edge = cluster_tests::Process::start(&arguments, &cluster.path().join("edge.log"));
    let stack =
        format!("{}---\n{}", group("web", 2, "v1"), spec("web", "lb1", 80).replace("simulator/", "edge/"));
    run(&cluster, 0, "apply - --wait --allow-missing-plugins", &stack);
    edge.kill();
    run(&cluster, 0, "group scale web 1", "");
    until_shown(&cluster, "ingress/web", "Stalled").await;
    assert!(run(&cluster, 1, "doctor", "").contains("infrakit why ingress/web"));
    until("the group says why", async || {
        run(&cluster, 0, "why web", "").contains("ingress/web").then_some(())
    })
    .await;
    assert_eq!(instances(&cluster, "compute").await.len(), 2);
    run(&cluster, 0, "delete ingress/web --orphan --yes", "");
    cluster.settles("web", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_load_balancer_that_has_left_the_spec_delays_nothing() {
    let cluster = Cluster::of(1).await;
    let simulated = Arc::new(simulator(&cluster).load_balancer("lb2"));
    let serve = || {
        let plugin = spi::Plugin::default().with_load_balancer("lb2", simulated.clone());
        spi::serve(&cluster.plugins_dir(), "edge", plugin).expect("it is served")
    };
    let one = spec("web", "lb1", 80);
    let (_, entry) = one.split_once("properties:\n").expect("an entry");
    let both = format!("{one}{}", entry.replace("simulator/lb1", "edge/lb2"));
    let stack = |size, ingress: &str| format!("{}---\n{ingress}", group("web", size, "v1"));
    for returns in [true, false] {
        let edge = serve();
        run(&cluster, 0, "apply -", &stack(3, &both));
        until("both serve", async || (simulated.backends().await.ok()?.len() == 3).then_some(())).await;
        drop(edge);
        until_shown(&cluster, "ingress/web", "Stalled").await;
        apply(&cluster, &stack(1, &one));
        assert_eq!(instances(&cluster, "compute").await.len(), 1);
        until_shown(&cluster, "ingress/web", "was given up").await;
        if returns {
            let _edge = serve();
            until("it is cleaned up", async || ports(&*simulated).await.is_empty().then_some(())).await;
            assert_eq!(simulated.backends().await, Ok(Vec::new()));
        }
    }
    run(&cluster, 0, "delete ingress/web --yes --wait", "");
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restore_a_destroyed_stray_is_deregistered_and_a_lost_backend_is_named() {
    let mut cluster = Cluster::of(1).await;
    let balancer = simulator(&cluster).load_balancer("lb1");
    let stack = |size| format!("{}---\n{}", group("web", size, "v1"), spec("web", "lb1", 80));
    apply(&cluster, &stack(1));
    let member = instances(&cluster, "compute").await.remove(0).id;
    let file = cluster.path().join("web.backup").display().to_string();
    run(&cluster, 0, &format!("backup {file}"), "");
    apply(&cluster, &stack(3));
    cluster.kill(0);
    let lost =
        instances(&cluster, "compute").await.into_iter().find(|it| it.id != member).expect("a newer one");
    lose(&cluster, "compute", &lost).await;
    let (data, address) = (cluster.data(0).display().to_string(), cluster.address(0));
    run(
        &cluster,
        0,
        &format!("restore {file} --data-dir {data} --name m1 --advertise {address} --yes --replace"),
        "",
    );
    cluster.start(0);
    cluster.leader().await;
    until("the stray is destroyed", async || {
        cluster.run(&["group", "destroy-strays", "web", "--yes"], b"");
        (instances(&cluster, "compute").await.len() == 1).then_some(())
    })
    .await;
    let mut expected = vec![member, lost.id.clone()];
    expected.sort();
    assert_eq!(balancer.backends().await, Ok(expected));
    until_shown(&cluster, "ingress/web", lost.id.as_str()).await;
}

struct Source(Mutex<Result<Vec<Route>, Error>>);

#[async_trait::async_trait]
impl RouteSource for Source {
    async fn routes(&self, _: &model::Opaque) -> Result<Vec<Route>, Error> {
        self.0.lock().unwrap().clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_route_source_removes_nothing() {
    let cluster = Cluster::of(1).await;
    let source = Arc::new(Source(Mutex::new(Ok(vec![tcp(81), tcp(82)]))));
    let _served = spi::serve(
        &cluster.plugins_dir(),
        "services",
        spi::Plugin::default().with_route_source(source.clone()),
    )
    .expect("a plugin");
    apply(
        &cluster,
        &format!(
            "{}---\n{}    RouteSources: {{services: {{}}}}\n",
            group("web", 1, "v1"),
            spec("web", "lb1", 80)
        ),
    );
    let balancer = simulator(&cluster).load_balancer("lb1");
    *source.0.lock().unwrap() = Err(Error::internal("no leader"));
    until_shown(&cluster, "ingress/web", "no leader").await;
    assert_eq!(ports(&balancer).await, [80, 81, 82]);
    *source.0.lock().unwrap() = Ok(vec![tcp(82)]);
    until("one route is removed", async || (ports(&balancer).await == [80, 82]).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_load_balancer_follows_the_group_until_its_successor_exists() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &format!("{}---\n{}", group("web", 2, "v1"), spec("web", "lb1", 80)));
    let stalled = "kind: resource\nmetadata: {name: base}\nproperties: {lb: {plugin: absent}}\n---\n";
    let moved = spec("web", "@depend('base/lb/ID')@", 80);
    run(&cluster, 0, "apply - --allow-missing-plugins", &format!("{stalled}{moved}"));
    run(&cluster, 0, "group scale web 1", "");
    cluster.settles("web", 1).await;
    let balancer = simulator(&cluster).load_balancer("lb1");
    let left = instances(&cluster, "compute").await.remove(0).id;
    assert_eq!((ports(&balancer).await, balancer.backends().await), (vec![80], Ok(vec![left])));
}
