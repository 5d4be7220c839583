//! Credentials, permissions, and what `doctor` says about them.

use super::*;

/// moto on a busy machine may be too slow for a whole diagnosis.
fn doctor(account: &Account) -> (bool, String) {
    let began = std::time::Instant::now();
    loop {
        let (is_well, output) = run(&account.cluster, "doctor", &Value::Null);
        if !["AWS is slow", "within four seconds", "no reply"].iter().any(|it| output.contains(it))
            || began.elapsed() > DEADLINE
        {
            return (is_well, output);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn doctor_and_plan_name_the_missing_permission_or_the_bad_credentials() {
    let mut account = Account::with(&[]).await;
    apply_and_wait(&account.cluster, &account.group(1));
    let (_, output) = doctor(&account);
    assert!(output.contains("signed in as arn:aws:") && !output.contains("is missing"), "{output}");
    assert_eq!(account.cloud.living().await.len(), 1, "a dry run changes nothing");

    account.cloud.use_policies(&["instances"], &["ec2:TerminateInstances", "ec2:RunInstances"]).await;
    account.restart_plugin(&[]).await;
    let (is_well, output) = doctor(&account);
    assert!(!is_well && output.contains("the permission ec2:TerminateInstances is missing"), "{output}");
    assert_refused(&account.cluster, &account.group(2), &["ec2:RunInstances is not permitted", "IAM policy"]);

    for (secret, words) in
        [(Some("wrong"), "does not accept the credentials"), (None, "no AWS credentials were found")]
    {
        account.cloud.environment.remove("AWS_SECRET_ACCESS_KEY");
        account
            .cloud
            .environment
            .extend(secret.map(|it| ("AWS_SECRET_ACCESS_KEY".to_owned(), it.to_owned())));
        account.restart_plugin(&[]).await;
        let (is_well, output) = doctor(&account);
        assert!(!is_well && output.contains(words), "{output}");
        assert_refused(&account.cluster, &account.group(2), &[words]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs moto: ./deploy/test aws"]
async fn a_profile_assumes_a_role_and_changed_files_are_read_again() {
    let mut account = Account::with(&[]).await;
    let allow = |statement: Value| json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let everything = allow(json!({"Effect": "Allow", "Action": "*", "Resource": "*"}));
    let trust = allow(json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "*"}}));
    let role = account
        .cloud
        .aws("iam.create_role", json!({"RoleName": "deployer", "AssumeRolePolicyDocument": trust}))
        .await;
    account
        .cloud
        .aws(
            "iam.put_role_policy",
            json!({"RoleName": "deployer", "PolicyName": "p", "PolicyDocument": everything}),
        )
        .await;
    account.cloud.aws("iam.create_user", json!({"UserName": "u"})).await;
    account
        .cloud
        .aws("iam.put_user_policy", json!({"UserName": "u", "PolicyName": "p", "PolicyDocument": everything}))
        .await;
    let key = account.cloud.aws("iam.create_access_key", json!({"UserName": "u"})).await["AccessKey"].clone();
    let path = account.cluster.path().join("aws-config");
    let write = |secret: &Value| {
        let (arn, id) = (&role["Role"]["Arn"], &key["AccessKeyId"]);
        let text = format!(
            "[profile p]\nrole_arn={arn}\nsource_profile=u\n[profile u]\naws_access_key_id={id}\naws_secret_access_key={secret}\n"
        );
        std::fs::write(&path, text.replace('"', "")).expect("a file");
    };
    write(&json!("wrong"));
    // The environment still has valid keys of another user.
    account.cloud.environment.insert("AWS_CONFIG_FILE".into(), path.display().to_string());
    account.restart_plugin(&["profile=p"]).await;
    assert!(doctor(&account).1.contains("cannot load the AWS credentials"), "{}", doctor(&account).1);
    write(&key["SecretAccessKey"]);
    until("it has the role", async || doctor(&account).1.contains("assumed-role/deployer").then_some(()))
        .await;
}
