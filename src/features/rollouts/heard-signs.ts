import type { BusEvent } from '../../cluster/bus/api.js';
import { BoundedMap } from '../../core/collections/bounded-map.js';
import { readField } from '../../core/errors.js';
import { Listeners, type Unlisten } from '../../core/listeners.js';
import { busRootOf, findTenant, toOwnName } from '../../core/tenant-names.js';
import { segmentToText, topicSegment } from '../../core/topic.js';
import type { HostNode } from '../../host/host-node.js';
import { findName } from '../devices/api/device-names.js';
import { dialects } from './firmware-dialects.js';
import type { NotedProgress, Sign } from './machine/device-signs.js';
import type { RolloutSettings } from './machine/rollout-head.js';

/** The last things that the events of a device have said. */
export interface Heard {
  readonly version?: string | undefined;
  readonly progress?: NotedProgress | undefined;
}

/** An event of a device about its firmware. */
export interface SignEvent {
  readonly device: string;
  readonly name: string;
  readonly data: unknown;
  readonly sign: Sign;
}

interface Source {
  readonly listeners: Listeners<SignEvent>;
  readonly stop: () => void;
}

const [devicesMax, tenantDevicesMax] = [20_000, 2000];

/** Every node notes the firmware events of all devices. So the next leader knows what devices have said while nobody led. */
export class HeardSigns {
  readonly #node: HostNode;
  readonly #sources = new Map<string, Source>();
  /** By tenant, so that none pushes out the devices of another. */
  readonly #heard = new Map<string | undefined, BoundedMap<string, Heard>>();

  constructor(node: HostNode) {
    this.#node = node;
  }

  find(device: string): Heard {
    return this.#heard.get(findTenant(device))?.get(device) ?? {};
  }

  /** Notes the events of a product until all its listeners have gone. */
  listen(settings: RolloutSettings, listener: (event: SignEvent) => void = () => undefined): Unlisten {
    const key = `${settings.protocol} ${settings.product}`;
    const source = this.#sources.get(key) ?? this.#open(settings);
    const unlisten = source.listeners.add(listener);
    this.#sources.set(key, source);
    return () => {
      unlisten();
      if (source.listeners.size > 0 || this.#sources.get(key) !== source) return;
      source.stop();
      this.#sources.delete(key);
      if (this.#sources.size === 0) this.#heard.clear();
    };
  }

  #open({ product, protocol }: RolloutSettings): Source {
    const { events } = dialects[protocol];
    const listeners = new Listeners<SignEvent>();
    const tenant = findTenant(product);
    // The devices of an edge with a prefix have it before their topics and their ids.
    const roots = tenant === undefined ? ['', '/{edge}'] : [busRootOf(tenant)];
    const subscriptions = Object.entries(events).map(([name, read]) => {
      const topic = `/device/${topicSegment(toOwnName(product))}/{id}/message/event/${name}`;
      const onEvent = ({ captures: { edge, id = '' }, value }: BusEvent): void => {
        const device = findName({
          product,
          id: edge === undefined ? segmentToText(id) : `${edge}/${segmentToText(id)}`,
        });
        if (device === undefined) return;
        const data = readField(value, 'data');
        const sign = read(data);
        this.#note(device, sign);
        listeners.tell({ device, name, data, sign });
      };
      return this.#node.bus.subscribe(
        roots.map((root) => root + topic),
        onEvent,
      );
    });
    return { listeners, stop: () => subscriptions.forEach((subscription) => subscription.stop()) };
  }

  #note(device: string, { version, progress }: Sign): void {
    const tenant = findTenant(device);
    const heard = this.#heard.get(tenant) ?? new BoundedMap(tenant === undefined ? devicesMax : tenantDevicesMax);
    const before = heard.get(device);
    const noted = progress && { ...progress, atMs: this.#node.parts.clock.wallMs() };
    // A part of a long text would keep all of it alive.
    heard.set(device, structuredClone({ version: version ?? before?.version, progress: noted ?? before?.progress }));
    this.#heard.set(tenant, heard);
  }
}
