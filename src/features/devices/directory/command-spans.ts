import { commandTopic } from '../api/device-topic.ts';
import type { DeviceCommandOutcome } from '../api.ts';
import { messagingAttributes, type Tracing } from '../../../io/metrics/tracing.ts';
import { failureToError } from './command-outcome.ts';
import { nameToRef } from './device-name.ts';
import type { OutgoingCommand } from './device-record.ts';

type PendingOutcome = Promise<DeviceCommandOutcome | undefined>;

/** Traces a command with the same spans as a request on its topic. `run` MUST NOT reject. */
export function traceCommand(
  tracing: Tracing | undefined,
  { kind, name, order }: { readonly kind: 'client' | 'server'; readonly name: string; readonly order: OutgoingCommand },
  run: (order: OutgoingCommand) => PendingOutcome,
): PendingOutcome {
  if (tracing === undefined) return run(order);
  const topic = commandTopic(nameToRef(name), order.name);
  const [type, operation] = kind === 'client' ? (['send', 'request'] as const) : (['process', 'process'] as const);
  const span = tracing.start({
    name: `${operation} /device/{product}/{device}/**`,
    kind,
    topic,
    headers: order.trace,
    attributes: messagingAttributes(type, operation, topic),
  });
  if (span === undefined) return run(order);
  return run({ ...order, trace: span.headers }).then((outcome) => {
    span.end(outcome?.status === 'failed' ? failureToError(outcome) : undefined);
    return outcome;
  });
}
