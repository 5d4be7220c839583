//! The keys of each stage. The trial `rotate` runs the script for real.

use spi::steps::Content;

use super::*;
use crate::cluster::Cluster;
use crate::keys::KeyKind;

async fn with_next_keys() -> Managers {
    let mut managers = Managers::new().established().await;
    managers.secrets.insert("kubernetes.prod.encryption-key".into(), crate::encryption::generate_key());
    managers.secrets.extend(crate::new_keys("prod", 1).unwrap());
    managers
}

fn at_stage(stage: u32) -> Opaque {
    properties(json!({"BootService": {}, "KeyStage": stage}))
}

#[tokio::test]
async fn a_stage_signs_with_one_generation_and_still_decrypts_with_all() {
    let (flavor, context) = with_next_keys().await.flavor(Role::ControlPlane);
    for (stage, trusted, decrypting) in
        [(0, &[0][..], &[0][..]), (1, &[0, 1], &[0, 1]), (2, &[1, 0], &[1, 0]), (3, &[1], &[1, 0])]
    {
        let read = Properties::read(&at_stage(stage)).unwrap();
        let cluster = Cluster::new(Role::ControlPlane, read, &context, &flavor.shared).unwrap();
        for kind in KeyKind::ALL {
            let of = |generation: &u32| cluster.key_of(kind, *generation).unwrap();
            let key = cluster.key(kind).unwrap();
            assert_eq!(key.key, of(&trusted[0]).key);
            assert_eq!(key.public, String::from_iter(trusted.iter().map(|it| of(it).public)));
        }
        assert_eq!(Vec::from_iter(cluster.encryption_keys().unwrap().iter().map(|it| it.0)), decrypting);
        assert!(cluster.clients().is_ok());
    }
}

#[tokio::test]
async fn a_stage_changes_in_place_and_gives_a_worker_no_secret() {
    let managers = with_next_keys().await;
    let encryption_key = &managers.secrets["kubernetes.prod.encryption-key-1"];
    for role in [Role::ControlPlane, Role::Worker] {
        let flavor = managers.flavor(role).0;
        for stage in 1..=3 {
            assert_eq!(flavor.can_update(&at_stage(stage - 1), &at_stage(stage)).await, Ok(true));
            let steps = flavor.steps(&at_stage(stage)).await.unwrap();
            let Content::Component(keys) = &steps.last().unwrap().content else { panic!("no component") };
            for secret in ["PRIVATE KEY", encryption_key] {
                assert_eq!(keys.install.contains(secret), role == Role::ControlPlane);
            }
        }
        assert!(flavor.steps(&at_stage(4)).await.unwrap_err().message.contains("does not exist"));
    }
}

#[tokio::test]
async fn a_new_worker_is_not_ahead_of_the_control_plane() {
    let changes = json!({"KeyStage": 1, "SkipManagerValidation": true});
    let error = with_next_keys().await.prepare(Role::Worker, "0", "a", changes).await.unwrap_err();
    assert!(error.message.contains("has the new keys"), "{error}");
}
