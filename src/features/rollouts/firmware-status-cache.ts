import type { BusEvent } from '../../cluster/bus/api.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { readField } from '../../base/errors.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { busRootOf, findTenant, toOwnName } from '../../base/tenant-names.ts';
import { segmentToText, topicSegment } from '../../base/topic.ts';
import type { HostNode } from '../../host/host-node.ts';
import { findName } from '../devices/api/device-names.ts';
import { dialects, findString } from './firmware-dialects.ts';
import type { RecordedProgress, Progress, FirmwareStatus } from './machine/firmware-status.ts';
import type { RolloutSettings } from './machine/rollout-head.ts';

/** The latest firmware version and progress that this node has received from one device. */
export interface CachedFirmwareStatus {
  readonly version?: string | undefined;
  readonly progress?: RecordedProgress | undefined;
  /**
   * A backup of the last progress that another node has received. That node stores it here before it acknowledges the
   * device's message, so that the progress survives its failure. It is separate from `progress`, because it can arrive
   * after a newer event, which it must not overwrite.
   */
  readonly kept?: RecordedProgress | undefined;
  /** The last property report with the target version of a rollout that this node has received. */
  readonly reported?: { readonly version: string; readonly atMs: number } | undefined;
}

/** A firmware event of a device, with its parsed status. */
export interface FirmwareEvent {
  readonly device: string;
  readonly name: string;
  readonly data: unknown;
  /** The version and progress that were parsed from `data`. */
  readonly status: FirmwareStatus;
}

/** The bus subscriptions for one product and target version, which rollouts with the same settings share. */
interface EventSubscription {
  readonly listeners: Listeners<FirmwareEvent>;
  readonly stop: () => void;
}

const [devicesMax, tenantDevicesMax] = [20_000, 2000];

/**
 * Caches the latest firmware version and update progress of each device, for firmware rollouts. One elected node, the
 * leader, runs all rollouts, and queries these caches when it checks a device.
 *
 * Every node records the firmware events of all devices, so that the next leader learns what they reported while there
 * was no leader. A node also records when one of its own devices reports the target version, because the device
 * directory can lose latest values when a node fails.
 */
export class FirmwareStatusCache {
  readonly #node: HostNode;
  readonly #subscriptions = new Map<string, EventSubscription>();
  /** One bounded cache per tenant, so that a tenant cannot evict the devices of another. */
  readonly #cachesByTenant = new Map<string | undefined, BoundedMap<string, CachedFirmwareStatus>>();

  constructor(node: HostNode) {
    this.#node = node;
  }

  find(device: string): CachedFirmwareStatus {
    return this.#cachesByTenant.get(findTenant(device))?.get(device) ?? {};
  }

  /** Stores a backup of progress that another node has received, and is about to acknowledge to the device. */
  storeProgress(device: string, progress: Progress): void {
    this.#record(device, { kept: structuredClone({ ...progress, atMs: this.#node.parts.clock.wallMs() }) });
  }

  /** Records the firmware events of the rollout's product until its last listener is removed. */
  listen(settings: RolloutSettings, listener: (event: FirmwareEvent) => void = () => undefined): Unlisten {
    const key = JSON.stringify([settings.protocol, settings.product, settings.property, settings.version]);
    const subscription = this.#subscriptions.get(key) ?? this.#subscribe(settings);
    const unlisten = subscription.listeners.add(listener);
    this.#subscriptions.set(key, subscription);
    return () => {
      unlisten();
      if (subscription.listeners.size > 0 || this.#subscriptions.get(key) !== subscription) return;
      subscription.stop();
      this.#subscriptions.delete(key);
      if (this.#subscriptions.size === 0) this.#cachesByTenant.clear();
    };
  }

  #subscribe({ product, protocol, property, version }: RolloutSettings): EventSubscription {
    const { bus, parts } = this.#node;
    const listeners = new Listeners<FirmwareEvent>();
    const subscriptions = Object.entries(dialects[protocol].events).map(([name, read]) =>
      bus.subscribe(toPatterns(product, `event/${name}`), (event) => {
        const device = findDevice(product, event);
        if (device === undefined) return;
        const data = readField(event.value, 'data');
        const status = read(data);
        const progress = status.progress && { ...status.progress, atMs: parts.clock.wallMs() };
        // The strings may be slices of a large message, and in V8 a slice keeps the whole original in memory. Clone
        // them before caching.
        this.#record(device, structuredClone(withoutUndefined({ version: status.version, progress })));
        listeners.tell({ device, name, data, status });
      }),
    );
    const onReport = (event: BusEvent): void => {
      if (findString(readField(readField(event.value, 'properties'), property)) !== version) return;
      const device = findDevice(product, event);
      if (device !== undefined) this.#record(device, { reported: { version, atMs: parts.clock.wallMs() } });
    };
    // `broker: false` limits the subscription to reports that are published on this node.
    subscriptions.push(bus.subscribe(toPatterns(product, 'property/report'), onReport, { broker: false }));
    return { listeners, stop: () => subscriptions.forEach((subscription) => subscription.stop()) };
  }

  #record(device: string, update: CachedFirmwareStatus): void {
    const tenant = findTenant(device);
    const cache =
      this.#cachesByTenant.get(tenant) ?? new BoundedMap(tenant === undefined ? devicesMax : tenantDevicesMax);
    cache.set(device, { ...cache.get(device), ...update });
    this.#cachesByTenant.set(tenant, cache);
  }
}

/**
 * Topic patterns for one message type of a product. An edge is a remote node that sends to this cluster. If it has a
 * prefix, the topics and ids of its devices begin with it.
 */
function toPatterns(product: string, message: string): readonly string[] {
  const tenant = findTenant(product);
  const roots = tenant === undefined ? ['', '/{edge}'] : [busRootOf(tenant)];
  return roots.map((root) => `${root}/device/${topicSegment(toOwnName(product))}/{id}/message/${message}`);
}

function findDevice(product: string, { captures: { edge, id = '' } }: BusEvent): string | undefined {
  return findName({ product, id: edge === undefined ? segmentToText(id) : `${edge}/${segmentToText(id)}` });
}
