#!/bin/sh
# RocksDB as rocksdict 0.3.29 has it, point-in-time recovery: the database does not come back as of a point in time when one file of
# the write-ahead log lacks its last records, as after a power failure, and the next file is there. A file that ends between two
# records is no damage, and sequence numbers that are left out are not noticed: of the writes a, b, c it opens with a and c,
# and no error. The option `track_and_verify_wals`, which is off by default, is for this.
#
# Needs python3 with venv.
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check rocksdict==0.3.29
venv/bin/python - <<'END'
import glob, os, re, shutil
from rocksdict import DBRecoveryMode, Options, Rdict

options = Options(raw_mode=True)
options.create_if_missing(True)
options.set_wal_recovery_mode(DBRecoveryMode.point_in_time())
db = Rdict("db", options)
db[b"a"] = b"1"
db.flush_wal(True)
shutil.copytree("db", "left")
db[b"b"] = b"2"
# It begins the next file, as a full memtable does. What is left is as before the flush.
db.flush()
db[b"c"] = b"3"
shutil.copy(max(glob.glob("db/*.log")), "left")

version = re.search(r"RocksDB version: (\S+)", open("db/LOG").read())[1]
found = [key.decode() for key in Rdict("left", options).keys()]
print(f"RocksDB {version}: of the writes a, b, c it has {found}")
assert found == ["a", "c"], "this has changed"
END
