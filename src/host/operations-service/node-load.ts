/** The two sides of `scalebus bench`, which measures events or calls between two nodes. */

import { onAbort } from '../../base/abort-listener.ts';
import { ClusterError } from '../../base/errors.ts';
import { checkInteger } from '../../base/option-checks.ts';
import { Pending } from '../../base/pending.ts';
import type { HostNode } from '../host-node.ts';
import { measureLoad } from './measure-load.ts';
import { type LoadRequest, type LoadResult, invokeOnNode, operationsContract } from './operations-contract.ts';

/** Runs a benchmark of events or calls to another node, and checks that all arrive. */
export function sendLoad(node: HostNode, request: LoadRequest, signal: AbortSignal): Promise<LoadResult> {
  const { kind, to, durationMs, bytes, inFlight } = request;
  checkInteger('the duration in milliseconds', durationMs, 1, 60_000);
  checkInteger('the number of bytes', bytes, 1, 0x10_0000);
  checkInteger('the number in flight', inFlight, 1, Math.min(4096, Math.floor(0x40_0000 / bytes)));
  // Local work never yields to I/O, so the node would stop responding to its peers.
  if (to === node.name) throw new ClusterError('invalid-options', 'events and calls are measured between two nodes');
  if (kind === 'events') return sendEvents(node, request, signal);
  const [payload, target] = [new Uint8Array(bytes), { node: to, timeoutMs: 10_000 }];
  const step = async (): Promise<void> => {
    signal.throwIfAborted();
    const response = await invokeOnNode(node.rpc, target, 'echo', payload);
    if (response.length !== bytes) throw new ClusterError('internal', `${to} has given a wrong answer`);
  };
  return measureLoad(node.parts.clock, { durationMs, concurrency: inFlight, stepSize: 1, step });
}

async function sendEvents(
  { bus, rpc, parts, name }: HostNode,
  request: LoadRequest,
  signal: AbortSignal,
): Promise<LoadResult> {
  const { to, durationMs, bytes, inFlight } = request;
  const topic = `/scalebus-bench/${name}/${Math.round(parts.clock.now() * 1000)}`;
  const counts = rpc.invokeStream(operationsContract.name, 'countEvents', topic, { node: to })[Symbol.asyncIterator]();
  const payload = new Uint8Array(bytes);
  let sent = 0;
  const step = async (): Promise<void> => {
    signal.throwIfAborted();
    // Each step is a batch whose last event is confirmed, which limits the number of events in flight.
    for (let count = 1; count < inFlight; count += 1) bus.publish(topic, payload);
    sent += inFlight;
    const { nodes } = await bus.publishConfirmed(topic, payload, { level: 'delivered', timeoutMs: 5000, signal });
    if (nodes === 0) throw new ClusterError('unavailable', `${to} does not confirm its events`);
  };
  try {
    // The first item means that the receiver has subscribed.
    await counts.next();
    const result = await measureLoad(parts.clock, { durationMs, concurrency: 1, stepSize: inFlight, step });
    // The value `true` ends the benchmark, and makes the receiver send its count.
    bus.publish(topic, true);
    const arrived: unknown = (await counts.next()).value;
    if (arrived === sent) return result;
    throw new ClusterError('overloaded', `${String(arrived)} of ${sent} events have arrived at ${to}`);
  } finally {
    await counts.return?.();
  }
}

/**
 * The receiving side of an event benchmark. Yields 0 when it has subscribed, and the number of events when the value
 * `true` arrives.
 */
export async function* countEvents({ bus }: HostNode, topic: string, signal: AbortSignal): AsyncGenerator<number> {
  let count = 0;
  const ended = new Pending();
  onAbort(signal, () => ended.resolve());
  const subscription = bus.subscribe(topic, ({ value }) => {
    if (value === true) ended.resolve();
    else count += 1;
  });
  try {
    await subscription.ready({ scope: 'cluster' });
    yield 0;
    await ended.promise;
    yield count;
  } finally {
    subscription.stop();
  }
}
