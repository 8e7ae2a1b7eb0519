#!/bin/sh
# The example of docs/getting-started/clients.md. TestRcloneMountsCluster runs it.
set -eu
echo 'Hello, HDFS' | fs -put - /hello.txt

mkdir mnt
rclone mount :hdfs:/ mnt --hdfs-namenode 127.0.0.1:8020 --hdfs-username "$(id -un)" --daemon
cp mnt/hello.txt mnt/copy.txt
fusermount -u mnt

fs -get /copy.txt
