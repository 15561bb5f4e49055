import type { EventBus } from './event-bus.ts';
import { type ClusterError, isError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { thrownToFields } from '../../base/handler-bugs.ts';
import type { BusFaultKind } from './api.ts';
import type { Counter, Metrics } from '../../io/metrics/api.ts';
import { busMetrics } from './bus-metrics.ts';
import { refusedEventKey } from './event-conversion.ts';

/** Logs and counts the errors of a bus that no caller can catch, such as an error in a handler. */
export function logBusErrors(bus: Pick<EventBus, 'onFault'>, logger: Logger, metrics: Metrics): void {
  const counters = new Map<BusFaultKind, Counter>();
  bus.onFault(({ kind, subscription, topic, error }) => {
    const counter = counters.get(kind) ?? busMetrics.faults.in(metrics, { kind });
    counters.set(kind, counter);
    counter.add();
    const refusalMessage = kind === 'handler' ? findRefusalMessage(error) : undefined;
    logger.error(refusalMessage ?? messages[kind], { topic, subscription, ...thrownToFields(error) });
  });
}

/** The log message for a refused event. Its handler may never have run, so the advice to catch the error would be wrong. */
function findRefusalMessage(error: ClusterError): string | undefined {
  // The error of a definition from another copy of this package is the cause.
  if ([error, error.cause].some((one) => isError(one) && refusedEventKey in one)) return messages.decode;
  if (error.code !== 'unauthorized' || error.node !== undefined) return undefined;
  return 'an event was refused as unauthorized: check its sender, and the guards and middleware of its handler';
}

const messages: Readonly<Record<BusFaultKind, string>> = {
  handler: 'an event handler threw: catch the error in the handler',
  decode: 'a subscription refused the value of an event: correct the publisher or the schema',
  overflow: 'a subscription was full and has ended: make its handler faster, or choose another overflow policy',
  listener: 'a listener or hook of the event bus threw: catch the error in the listener',
  unsendable: 'a published value cannot be sent, and other nodes did not get it: publish plain data',
  unreadable: 'an event from another node cannot be decoded: check that both nodes use the same codec',
};
