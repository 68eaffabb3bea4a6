# Flink's settings. nexmark.py adds the ports and the folders.
jobmanager.bind-host: 127.0.0.1
jobmanager.rpc.address: 127.0.0.1
rest.address: 127.0.0.1
rest.bind-address: 127.0.0.1
taskmanager.bind-host: 127.0.0.1
taskmanager.host: 127.0.0.1

execution.target: remote
execution.checkpointing.incremental: true
execution.checkpointing.interval: 1 s
parallelism.default: 1
pipeline.object-reuse: true
restart-strategy.type: none
state.backend.type: rocksdb
table.exec.mini-batch.allow-latency: 1 s
table.exec.mini-batch.enabled: true
table.exec.mini-batch.size: 50000
# The script polls the status of jobs.
web.refresh-interval: 100 ms

# Flink's start scripts would derive these, but the package does not include them.
taskmanager.cpu.cores: 2
taskmanager.numberOfTaskSlots: 1
taskmanager.memory.framework.heap.size: 128m
taskmanager.memory.framework.off-heap.size: 128m
taskmanager.memory.jvm-metaspace.size: 256m
taskmanager.memory.jvm-overhead.max: 256m
taskmanager.memory.jvm-overhead.min: 256m
taskmanager.memory.managed.size: 1g
taskmanager.memory.network.max: 128m
taskmanager.memory.network.min: 128m
taskmanager.memory.task.heap.size: 1920m
taskmanager.memory.task.off-heap.size: 0m
