/** Whom the bench `copies` compares with. */
import type { Entry, ServerProgram } from '../contender.ts';

/** Streams with three replicas, each driven by the client of its own makers. */
export function listCopyEntries(natsServer: ServerProgram): Entry[] {
  const base = { variant: '', does: ['copies' as const], packages: [] };
  return [
    {
      ...base,
      name: 'jetstream',
      family: 'jetstream',
      module: 'bench/peers/go/stream.go',
      settings:
        'three replicas in files, sync_interval always or its default; nats.go, PublishAsync, an ordered consumer',
      broker: natsServer,
      go: true,
    },
    {
      ...base,
      name: 'kafka',
      family: 'kafka',
      module: 'bench/peers/java/KafkaStream.java',
      settings:
        '4.4.0, one partition, three replicas, acks=all, flush.messages 1 or its default; the Java client, batches of 128 KiB',
      java: true,
      project: 'test/servers/kafka',
    },
  ];
}
