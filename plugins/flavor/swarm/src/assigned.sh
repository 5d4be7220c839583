# shellcheck shell=sh disable=SC2034 # init.sh uses the variables.
# Only the machine knows the address that its provider has assigned. The pools are those of address_pool.rs.
ADDRESS=${INFRAKIT_ADDRESS:?this machine has no route to a manager}
[ "$POOL" ] || case $ADDRESS in
  10.12[89].* | 10.1[3-9][0-9].* | 10.2[0-9][0-9].*) POOL=10.64.0.0/12 ;;
  10.*) POOL=10.192.0.0/12 ;;
esac
