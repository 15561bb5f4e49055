import type { Given, Resolved } from '../../config/field.ts';
import { boolean, callback, choice, code, converted, count, either, fields, size } from '../../config/kinds.ts';
import { readField } from '../../base/errors.ts';
import type { Codec } from '../../io/codec/api.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import type { BusHooks } from './hooks.ts';

/** The fields of the option `hooks`. The full contract is documented on `BusHooks`, which applications implement. */
const hookFields = fields({
  /** Changes an event before it is published, or drops it by returning `undefined`. */
  onPublish: callback<NonNullable<BusHooks['onPublish']>>(),
  /** Changes an event before a subscription of this node gets it, or drops it by returning `undefined`. */
  onDeliver: callback<NonNullable<BusHooks['onDeliver']>>(),
  /** Decides whether a publish, subscribe, request or respond operation is allowed. */
  allow: callback<NonNullable<BusHooks['allow']>>(),
});

/** Binds each hook to its original object, because parsing copies the hooks and a method needs its `this`. */
const hooks = converted(hookFields, ({ onPublish, onDeliver, allow }, { value }): BusHooks =>
  withoutUndefined({ onPublish: onPublish?.bind(value), onDeliver: onDeliver?.bind(value), allow: allow?.bind(value) }),
);

/** The options of every bus. */
export const eventBusFields = fields({
  /** Functions that inspect, change or reject events: `onPublish`, `onDeliver` and `allow`. */
  hooks,
  /** Refuses values that cannot be sent to other nodes, even when nobody there subscribed. */
  checkValues: boolean({ defaultValue: false }),
});

/** Limits of the bus for each other node. */
export const clusterBusFields = fields({
  /**
   * Maximum number of unacknowledged events per peer, whether in flight or waiting for a reconnect or a slow link.
   * By default, `windowMax` is reached first.
   */
  windowEventsMax: count({ defaultValue: 1_048_576, min: 64, max: 1_048_576 }),
  /**
   * Maximum size of the unacknowledged events per peer. Further events are dropped, and both publisher and subscriber
   * are notified. A larger value takes larger bursts, survives longer interruptions, and needs more memory for each peer.
   */
  windowBytesMax: size({ defaultValue: '32MiB', min: '64KiB', max: '1GiB' }),
  /**
   * Maximum number of pending events for each subscription with `overflow: 'block'` on a peer. Beyond it, `publish`
   * drops events and `publishFrom` waits.
   */
  ownLaneEventsMax: count({ defaultValue: 1024, max: 1_048_576 }),
  /**
   * Maximum number of subscribed topics without wildcards that this node announces to its peers individually. Beyond
   * it, the node announces their hashes instead.
   */
  exactRowsMax: count({ defaultValue: 512, min: 0, max: 65_536 }),
});

/** The option `bus` of a node. */
export const busFields = fields(
  {
    ...eventBusFields.shape,
    /**
     * How event values are encoded between nodes that have the same codec. Other nodes, and all requests, use
     * MessagePack. `json` refuses values that JSON cannot represent. A custom `Codec` must pass `checkCodec` of
     * `scalebus/testing` and needs its own name. `json` and custom codecs are usually slower than `msgpack`, because
     * they encode each value in full, without shared shape definitions.
     */
    codec: either([choice(['msgpack', 'json']), code<Codec>('a codec', isCodec)], {
      defaultValue: 'msgpack',
      expected: "'msgpack', 'json' or an object of name, encode and decode",
    }),
    ...clusterBusFields.shape,
  },
  { defaultValue: {} },
);

/** Options of a node's event bus. */
export interface NodeBusOptions extends Given<typeof busFields> {}

/** Limits of the bus for each other node. */
export interface ClusterBusOptions extends Given<typeof clusterBusFields> {}

/** The limits with their defaults. */
export type ResolvedClusterBusOptions = Resolved<typeof clusterBusFields>;

function isCodec(value: unknown): boolean {
  const name = readField(value, 'name');
  const isNamed = typeof name === 'string' && /^[\x21-\x7e]{1,64}$/.test(name);
  return isNamed && ['encode', 'decode'].every((method) => typeof readField(value, method) === 'function');
}
