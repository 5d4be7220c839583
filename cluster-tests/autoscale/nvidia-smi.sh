#!/bin/sh
# A stand-in for `nvidia-smi -L` with two GPUs. The second fails while the file /shared/failed-HOSTNAME exists.
echo "GPU 0: NVIDIA A100-SXM4-40GB (UUID: GPU-$(hostname)-0)"
if [ -e "/shared/failed-$(hostname)" ]; then
    echo "Unable to determine the device handle for gpu 0000:00:05.0: Unknown Error"
    exit 255
fi
echo "GPU 1: NVIDIA A100-SXM4-40GB (UUID: GPU-$(hostname)-1)"
