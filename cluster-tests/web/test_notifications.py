"""A cluster's webhooks, with three managers and simulated members."""

import json
import socket
import time

from lab import Cluster, group, until


def declare(managers, **fields):
    properties = {"Swarm": {}, "Provider": {"Plugin": "simulator"}, "Access": {"SSHKey": "key.pub"}} | fields
    cluster = {"kind": "cluster", "metadata": {"name": "prod"}, "properties": properties, "options": {"Groups": ["web"]}}
    managers.client("admin").ok("POST", "/v1/apply", json={"text": json.dumps([cluster, json.loads(group("web"))])})


def test_a_notification_outlives_its_leader_and_a_silent_receiver_delays_nothing(receiver):
    def calls(status):
        return [body for _, answer, body in list(receiver.calls) if answer == status and body.get("subject") == "group/web"]

    with Cluster() as managers, socket.create_server(("127.0.0.1", 0)) as silent:
        managers.run("secret", "set", "hook", text=f"{receiver.url}/planted-token")
        hooks = {
            "absent": {"URL": f"http://127.0.0.1:{silent.getsockname()[1]}", "After": "1s"},
            "chat": {"URL": f"{receiver.url}/chat", "Format": "slack", "After": "1s"},
            "pager": {"URL": "secret://hook", "After": "1s"},
        }
        declare(managers, Notifications=hooks)
        managers.run("group", "pause", "web")
        refused = until("the receiver is called", lambda: calls(503))[0]
        until("the doctor reports the receiver", lambda: "`pager` fails" in managers.attempt("doctor").stdout)
        assert "planted-token" not in managers.run("describe", "cluster/prod")

        leader = managers.leader()
        managers.kill(leader)
        receiver.status = 204
        assert until("the new leader repeats it", lambda: calls(204))[0] == refused
        assert (refused["status"], refused["next"]) == ("firing", "infrakit group resume web")

        managers.run("group", "resume", "web")
        managers.run("group", "scale", "web", "5", "--wait")
        end = until("its end is reported", lambda: [it for it in calls(204) if it["status"] == "resolved"])[0]
        assert end["alert"] == refused["alert"] and end["id"] != refused["id"]
        for words in ("/planted-token", "Resolved in cluster prod: group/web", f"needs action: manager/{leader}"):
            until(words, lambda words=words: words in str(receiver.calls))
        assert not managers.panics()


def test_a_late_backup_is_a_condition_and_a_notification(receiver):
    def record(at_ms):
        last = {"name": "earlier.backup", "location": "/backups", "atMs": at_ms, "bytes": 1, "revision": 1}
        managers.run("var", "set", "infrakit.last-backup", json.dumps(last))

    def statuses():
        return [body["status"] for _, _, body in list(receiver.calls) if body["subject"] == "backup"]

    receiver.status = 200
    with Cluster(size=1) as managers:
        record(1000)
        declare(managers, Backups={"To": "/backups"}, Notifications={"ops": {"URL": receiver.url, "After": "1s"}})
        until("it is reported", lambda: "firing" in statuses())
        assert "BackupLate" in str(managers.json("describe", "cluster/prod"))
        assert "the backup is late" in managers.attempt("doctor").stdout
        record(int(time.time() * 1000))
        until("its end is reported", lambda: "resolved" in statuses())
        assert "BackupLate" not in str(managers.json("describe", "cluster/prod"))
