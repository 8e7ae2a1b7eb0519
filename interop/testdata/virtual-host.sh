# Stand-ins for the system commands of the guides; see harness_virtual_hosts_test.go. Servers run in the
# background, and every command runs as the user hdfs.
cd /srv
export HADOOP_CONF_DIR=/srv/etc/redoubt HADOOP_USER_NAME=hdfs PATH=$REDOUBT_BIN:$PATH

sudo() { "$@"; }
runuser() { "${@:4}"; }
install() { command install "${@:3}"; } # without -o USER

make() {
  [ "$1" = install ] || return 0
  for file in "$INTEROP"/../deploy/conf/*.xml; do
    sed 's#/var/lib/redoubt#/srv&#' "$file" > "$HADOOP_CONF_DIR/${file##*/}"
  done
}

# start NAME COMMAND... starts a server.
start() {
  (exec "${@:2}") >> "$1.log" 2>&1 < /dev/null &
  echo $! > "$1.pid"
}

# stop NAME stops a server. Nothing reaps it, so it stays as a zombie.
stop() {
  kill "$(cat "$1.pid")" 2> /dev/null || return 0
  while grep -qs '^State:[^Z]*$\|^Threads:\s*\([2-9]\|[0-9][0-9]\)' "/proc/$(cat "$1.pid")/status"; do sleep 0.1; done
}

# systemctl enable --now UNIT runs the command of a unit.
systemctl() {
  start "${3#redoubt-}" $(sed -n 's#^ExecStart=.*/##p' "$INTEROP/../deploy/systemd/$3.service")
}

namenode() {
  case $1 in
    run | -rollingUpgrade) start namenode namenode "$@" ;;
    journalnode) start journalnode namenode "$@" ;;
    *) command namenode "$@" ;;
  esac
}

datanode() { start datanode datanode "$@"; }

# hdfs is Hadoop's command.
hdfs() {
  local -A classes=([namenode]=server.namenode.NameNode [datanode]=server.datanode.DataNode
    [journalnode]=qjournal.server.JournalNode)
  case "$1 ${2-}" in
    "--daemon start") start "$3" "$INTEROP/hadoop" java "org.apache.hadoop.hdfs.${classes[$3]}" ;;
    "--daemon stop") stop "$3" ;;
    namenode*) "$INTEROP/hadoop" java "org.apache.hadoop.hdfs.${classes[$1]}" "${@:2}" ;;
    *) "$INTEROP/hadoop" "$@" ;;
  esac
}
