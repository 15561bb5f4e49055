/**
 * The edge's side of the channel that makes its devices visible at its hub, the central cluster to which it connects.
 * The edge streams the states of its devices. The hub may have missed reports while they were disconnected, so it
 * requests each device's latest values, which travel in the same stream.
 */
import type { Clock } from '../../../base/clock.ts';
import { PushQueue } from '../../../base/collections/push-queue.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import type { Logger } from '../../../base/logger.ts';
import { sleep } from '../../../base/time/waiting.ts';
import type { Devices, DeviceStatus } from '../api.ts';

/** A hub's request to an edge for the latest values of a device. Sent once per device and connection. */
export interface ValuesRequest {
  /** Name of the device at the edge. */
  readonly device: string;
  /**
   * The hub's current time. The edge converts its timestamps to that clock, which the hub also uses for live reports.
   */
  readonly nowMs: number;
}

/** Response to a `ValuesRequest`. It must not have a `device` field, which would make the hub read it as a state. */
interface EdgeValues {
  readonly valuesOf: string;
  readonly values: readonly (readonly [name: string, timeMs: number, value: unknown])[];
}

type Requests = AsyncIterable<ValuesRequest & { readonly arrivedMs: number }>;
type Parts = { readonly clock: Clock; readonly logger: Logger };

/**
 * Delay that lets the edge learn of the hub's subscription to live reports. After it, each report is either included in
 * the values or forwarded live.
 */
const subscribeMs = 1000;

/** Interleaves the states of an edge's devices with the responses to value requests. Ends when the states end. */
export async function* sendWithValues(
  states: AsyncIterable<DeviceStatus>,
  requests: Requests,
  devices: Pick<Devices, 'read'>,
  parts: Parts,
): AsyncGenerator<DeviceStatus | EdgeValues, void> {
  const watch = states[Symbol.asyncIterator]();
  const sources = [watch, readValues(requests, devices, parts)];
  // Each source is read only after its previous item was consumed, so a slow link applies backpressure to both.
  const ready = new PushQueue<
    readonly [AsyncIterator<DeviceStatus | EdgeValues>, IteratorResult<DeviceStatus | EdgeValues>]
  >();
  const pull = (source: AsyncIterator<DeviceStatus | EdgeValues>): void =>
    void source.next().then(
      (result) => ready.push([source, result]),
      (error: unknown) => ready.fail(ClusterError.from(error, 'internal')),
    );
  for (const source of sources) pull(source);
  try {
    for await (const [source, result] of ready) {
      if (result.done === true) return;
      yield result.value;
      pull(source);
    }
  } finally {
    await watch.return?.();
  }
}

async function* readValues(
  requests: Requests,
  devices: Pick<Devices, 'read'>,
  { clock, logger }: Parts,
): AsyncGenerator<EdgeValues, void> {
  const log = new LimitedLog(logger, clock);
  let isFirst = true;
  for await (const { device, nowMs, arrivedMs } of requests) {
    if (isFirst) await sleep(clock, subscribeMs);
    isFirst = false;
    try {
      const { properties, timesMs } = await devices.read(device);
      const values = Object.entries(timesMs).map(
        ([name, timeMs]) => [name, timeMs + nowMs - arrivedMs, properties[name]] as const,
      );
      if (values.length > 0) yield { valuesOf: device, values };
    } catch (error) {
      log.warn('the hub does not get the latest values of a device', { device, reason: errorText(error) });
    }
  }
}
