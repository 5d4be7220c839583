# shellcheck shell=sh disable=SC2154 # common.sh and update.rs set the variables.
# The copies outlast an interrupted script, so a repeat can still restore the last state that worked.
saved=$state/before-$component
save() { # files with different base names, which need not exist
  mkdir -p "$saved"
  for file; do
    ! grep -qsxF "$file" "$saved/list" || continue
    [ ! -e "$file" ] || { cp -p "$file" "$saved/" && sync "$saved/${file##*/}"; }
    echo "$file" >>"$saved/list"
  done
  sync "$saved/list"
}
restore() {
  while read -r file; do
    copy=$saved/${file##*/}
    [ -e "$copy" ] || { rm -f "$file"; continue; }
    mode=$(stat -c %a "$copy")
    write_file "$file" "$mode" <"$copy"
  done <"$saved/list"
}
forget_saved() { rm -f "$saved/list" && rm -rf "$saved"; }
restore_on_failure() { # the service to restart
  service=$1
  trap '[ $? = 0 ] || { restore; systemctl daemon-reload; systemctl restart "$service"; forget_saved; exit 1; }' EXIT
}
