"""SeaweedFS as the S3 storage of an account. It runs until `lab down`."""

import json
import os
import subprocess
from contextlib import suppress

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from support import until
from topology import INTERNET, STATE

ENDPOINT, BUCKET, KEY_ID, SECRET = f"http://{INTERNET}:8333", "backups", "dummy-backup-id", "dummy-backup-secret"
READ_ONLY_KEY_ID = "dummy-reader-id"
# The space and the plus sign have to be encoded in paths, queries and signatures.
PREFIX = "our clusters+/"
S3 = boto3.client(
    "s3",
    "us-east-1",
    endpoint_url=ENDPOINT,
    aws_access_key_id=KEY_ID,
    aws_secret_access_key=SECRET,
    config=Config(proxies={}, retries={"max_attempts": 0}),
)


def is_ready():
    with suppress(BotoCoreError, ClientError):
        S3.create_bucket(Bucket=BUCKET)
    with suppress(BotoCoreError, ClientError):
        return S3.put_object(Bucket=BUCKET, Key="unrelated", Body=bytes(100_000))


def start():
    """Returns the field Backups."""
    directory = STATE / "storage"
    if not directory.exists():
        directory.mkdir()
        keys = {KEY_ID: ["Admin"], READ_ONLY_KEY_ID: ["Read", "List"]}
        identities = [{"name": it, "credentials": [{"accessKey": it, "secretKey": SECRET}], "actions": keys[it]} for it in keys]
        (directory / "s3.json").write_text(json.dumps({"identities": identities}))
        options = ["-dir=.", "-ip=127.0.0.1", "-volume.max=50", "-master.telemetry=false", "-s3", f"-s3.ip.bind={INTERNET}"]
        options += ["-s3.config=s3.json", "-s3.port.iceberg=0"]
        # Its sockets have fixed names in /tmp.
        isolated = ["unshare", "--mount", "sh", "-ec", 'mount -t tmpfs tmpfs /tmp; exec "$@"', "sh"]
        with (directory / "log").open("w") as log:
            command = [*isolated, os.environ["INFRAKIT_TEST_WEED"], "server", *options]
            subprocess.Popen(command, cwd=directory, stdout=log, stderr=log, start_new_session=True)
        with (STATE / "environment").open("a") as environment:
            environment.write(f"INFRAKIT_BACKUP_ACCESS_KEY_ID={KEY_ID}\nINFRAKIT_BACKUP_SECRET_ACCESS_KEY={SECRET}\n")
    until("the storage works", is_ready, 120)
    return {"To": f"s3://{BUCKET}/{PREFIX}", "Endpoint": ENDPOINT}


def names():
    return [it["Key"].removeprefix(PREFIX) for it in S3.list_objects_v2(Bucket=BUCKET, Prefix=PREFIX).get("Contents", [])]


def unfinished():
    return S3.list_multipart_uploads(Bucket=BUCKET).get("Uploads", [])


def remove(name):
    S3.delete_object(Bucket=BUCKET, Key=PREFIX + name)


def read(name):
    return S3.get_object(Bucket=BUCKET, Key=PREFIX + name)["Body"].read()
