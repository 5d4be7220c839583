# shellcheck shell=sh disable=SC2154 # backup_request.rs sets `request`.
result=/run/infrakit-backup-$request.json
exec 9>"/run/infrakit-backup-$request.lock"
flock 9
# A unit whose caller was killed may still run, and its backup would be older than this request.
systemctl stop "infrakit-backup@$request" 2>/dev/null || :
rm -f "$result"
systemctl start "infrakit-backup@$request" || :
cat "$result" || :
