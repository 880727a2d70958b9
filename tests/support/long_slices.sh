#!/bin/sh
# Lets each process of an emulated VM run for 40 ms at a time, until the next boot.
#
# QEMU clears its address caches whenever the guest switches between processes. With the kernel's default time slices,
# concurrent programs spend much of their time on refilling them.
set -e
[ "$(systemd-detect-virt)" = qemu ] || exit 0 # with hardware support, the answer is "kvm"
cd /sys/kernel/debug/sched
if [ -e base_slice_ns ]; then # Linux 6.6 or newer
    echo 40000000 > base_slice_ns
else
    echo 120000000 > latency_ns
    echo 40000000 > min_granularity_ns
    echo 40000000 > wakeup_granularity_ns
fi
