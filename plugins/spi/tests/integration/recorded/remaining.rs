//! Every exchange that the other modules except: the defects that our server does not repeat, the controllers that it does not have,
//! and the groups of v0.5. `infrakit local` meets all of these, so our client has to understand them.

use std::time::Duration;

use serde_json::{Value, json};
use spi::{Class, Client, Directory, Error, Groups, Instances, description_to_json, interface};
use types::{GroupId, Opaque};

use super::transcript::{Exchange, FILES, exchanges, has};
use super::{client, generations, plugin, server};

fn is_tested_elsewhere(exchange: &Exchange) -> bool {
    let modules = [
        (server::FILES, server::EXCEPTIONS),
        (client::FILES, client::EXCEPTIONS),
        (generations::FILES, generations::NOT_CALLED),
        (generations::FILES, generations::NOT_SERVED),
    ];
    // By `a_hello_counts_as_its_versions_say`.
    is_handshake(exchange) && exchange.file == "client-tolerance"
        || modules
            .iter()
            .any(|(files, but)| files.contains(&exchange.file) && !but.iter().any(|it| it.covers(exchange)))
}

fn is_handshake(exchange: &Exchange) -> bool {
    exchange.method().starts_with("Handshake.")
}

#[tokio::test]
async fn no_exchange_is_left_out() {
    let mut wrong = Vec::new();
    for exchange in FILES.iter().flat_map(|(file, _)| exchanges(file)).filter(|it| !is_tested_elsewhere(it)) {
        if let Err(found) = replay(&exchange).await {
            wrong.push(format!("{exchange}: {found}\n    it was {}", exchange.record["response"]));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The error is what was found instead.
async fn replay(exchange: &Exchange) -> Result<(), String> {
    let check = |holds: bool, found: String| if holds { Ok(()) } else { Err(found) };
    let (dir, response) = (tempfile::tempdir().expect("a temporary directory"), &exchange.record["response"]);
    if *response == "(late)" {
        let _silent = tokio::net::UnixListener::bind(dir.path().join("p")).expect("a socket");
        let found = Directory::new(dir.path()).with_deadline(Duration::from_millis(100)).find(&"p".into());
        let said = found.expect("found").client().instances("").validate(&Opaque::null()).await;
        return check(said.as_ref().is_err_and(|it| it.class == Class::Unsure), format!("{said:?}"));
    }
    if is_handshake(exchange) && exchange.error().is_some() {
        // Each generation knew its own handshake only. Our server knows both.
        let (_, reply) = server::Served::new(plugin::plugin(exchange).0).send(exchange).await;
        return check(serde_json::from_str::<Value>(&reply).is_ok_and(|it| it["result"].is_object()), reply);
    }
    let client = if exchange.file.starts_with("legacy") && exchange.method() != "info" {
        generations::old(dir.path(), exchange.file, exchange.plugin())
    } else {
        let (method, reply) = (exchange.method().to_owned(), response.to_string());
        client::answering(dir.path(), "p", move |path, body| {
            match path.contains(&method) || body.contains(&method) {
                true => (200, reply.clone()),
                false => (404, format!("{method} was not called")),
            }
        })
    };
    if is_handshake(exchange) {
        let hello = client.hello().await.map_err(|error| error.message)?;
        let apis =
            exchange.result()["APIs"].as_array().into_iter().flatten().filter_map(|it| it["Name"].as_str());
        let types = exchange.result()["Types"].as_object().into_iter().flatten();
        let mut named = apis.chain(types.filter_map(|(it, _)| it.split('/').next()));
        return check(
            named.all(|name| hello.interfaces.keys().any(|it| it.starts_with(name))),
            format!("{hello:?}"),
        );
    }
    if exchange.method() == "info" {
        let page = client.info("api").await.map_err(|error| error.message)?;
        return check(serde_json::from_str::<Value>(&page).is_ok_and(|it| it == *response), page);
    }
    match (call(&client, exchange).await, exchange.error()) {
        (Err(error), Some(wanted)) => check(error.message == wanted, error.message),
        (Ok(understood), None) => check(has(exchange.result(), &understood), understood.to_string()),
        (understood, _) => Err(format!("{understood:?}")),
    }
}

/// Makes the recorded call, and gives back what our client has understood of the reply.
async fn call(client: &Client, exchange: &Exchange) -> Result<Value, Error> {
    let params = exchange.params();
    let opaque = |value: &Value| Opaque::from_json(value.to_string());
    let id = GroupId::new(params["ID"].as_str().or(params["Spec"]["ID"].as_str()).unwrap_or_default());
    let specs: Vec<Opaque> = params["Specs"].as_array().into_iter().flatten().map(opaque).collect();
    let (groups, controller, stack) = (client.groups(""), client.controller(""), client.stack());
    let (name, done) = (params["Metadata"]["name"].as_str(), |()| json!({}));
    Ok(match exchange.method() {
        "Group.CommitGroup" => {
            json!({"Details": groups.commit(&id, &opaque(&params["Spec"]["Properties"]), false).await?})
        }
        "Group.DescribeGroup" => {
            let members = groups.describe(&id).await?.instances;
            let members =
                members.iter().map(|it| serde_json::from_str(&description_to_json(it)).expect("JSON"));
            json!({"Description": {"Instances": members.collect::<Vec<Value>>()}})
        }
        "Group.InspectGroups" => {
            json!({"Groups": Vec::from_iter(groups.inspect().await?.iter().map(|(id, _)| json!({"ID": id.as_str()})))})
        }
        "Group.Size" => json!({"Size": groups.size(&id).await?}),
        "Group.SetSize" => groups.set_size(&id, 2).await.map(done)?,
        "Group.FreeGroup" => groups.free(&id).await.map(done)?,
        "Group.DestroyGroup" => groups.destroy(&id).await.map(done)?,
        "Group.DestroyInstances" => groups.destroy_instances(&id, &["nosuch".into()]).await.map(done)?,
        method @ ("Controller.Commit" | "Controller.Plan") => {
            let (destroy, pretend) = (params["Operation"] == 1, method == "Controller.Plan");
            json!({"Object": controller.change(&opaque(&params["Spec"]), destroy, pretend).await?.object})
        }
        "Controller.Describe" => json!({"Objects": controller.describe(name).await?}),
        "Controller.Free" => json!({"Objects": controller.free(name).await?}),
        "Manager.Specs" => json!({"Specs": stack.specs().await?}),
        "Manager.Inspect" => json!({"Objects": stack.inspect().await?}),
        "Manager.Enforce" => stack.enforce(&specs).await.map(done)?,
        "Manager.Terminate" => stack.terminate(&specs).await.map(done)?,
        "Manager.LeaderLocation" => json!({"Location": {"Host": stack.leader_location().await?}}),
        "Metadata.Get" => json!({"Value": client.values(interface::METADATA, "").get(".").await?}),
        "Updatable.Keys" => json!({"Nodes": client.values(interface::UPDATABLE, "").keys(".").await?}),
        other => {
            client::call(client, other, &params).await.unwrap_or_else(|| panic!("{exchange} is left out"))?
        }
    })
}
