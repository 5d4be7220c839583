//! Host devices in real containers.

use super::*;

#[tokio::test]
#[ignore = "needs a Docker engine: ./deploy/test docker"]
async fn every_member_gets_the_host_device_under_its_name_in_the_container() {
    let bench = containers("devices").await;
    let device = r#"{"PathOnHost":"/dev/zero","PathInContainer":"/dev/card0","CgroupPermissions":"rwm"}"#;
    let spec = spec(&format!(r#","HostConfig":{{"Devices":[{device}]}}"#));
    for _ in 0..2 {
        let id = bench.provision(&spec).await.expect("a container");
        let read = bench.output(&id, &["sh", "-c", "busybox head -c 4 /dev/card0"]).await;
        assert_eq!(read, "\0\0\0\0");
    }
    bench.clear().await;
}

#[tokio::test]
#[ignore = "needs a Docker engine: ./deploy/test docker"]
async fn a_gpu_request_that_the_engine_cannot_meet_is_refused_and_leaves_nothing() {
    let bench = containers("gpus").await;
    // No engine has this driver, so the result is the same on a host with GPUs.
    let request = r#"{"Driver":"nosuch","DeviceIDs":["0"],"Capabilities":[["gpu"]]}"#;
    let spec = spec(&format!(r#","HostConfig":{{"DeviceRequests":[{request}]}}"#));
    let error = bench.provision(&spec).await.expect_err("there is no such driver");
    assert!(error.class.is_refusal() && error.message.contains(r#"device driver "nosuch""#), "{error}");
    assert!(bench.all().await.is_empty());
}
