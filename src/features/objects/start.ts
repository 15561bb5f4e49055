import type { ErrorOrigin } from '../../base/error-body.ts';
import { createMsgpackCodec } from '../../io/codec/msgpack-codec.ts';
import { NodeObjects, type ObjectAddress } from './node-objects.ts';
import { ObjectWire } from './object-wire.ts';
import type { Placement } from '../../state/placement/api.ts';
import { CounterMetrics, type CounterReading } from '../../io/metrics/counter-metrics.ts';
import type { ObjectInfo, TypeInfo } from './object-info.ts';
import { objectsContract } from './operations.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { placement as placementFeature, placementOf } from '../../state/placement/feature.ts';
import { healthOf } from '../../host/node-health.ts';
import { objectNodeOf } from './api/object-node.ts';
import { objectMetrics } from './object-metrics.ts';

/** The keyed objects of a running node. */
export interface RunningObjects {
  readonly objects: NodeObjects;
  drain(): Promise<void>;
  handOver(drainMs: number): Promise<void>;
  stop(): void;
}

/**
 * Starts the feature that lets a node own and call keyed objects. It builds on placement, the layer that gives each key
 * an owner node and stores its state, and that hands the objects over when the node stops.
 */
export async function start(host: FeatureHost<Pick<ErrorOrigin, 'exposeStacks'>>): Promise<RunningObjects> {
  const { parts, bus, rpc } = host;
  const { clock, logger } = parts;
  const placement = await placementOf(host);
  const running = await host.use(placementFeature);
  const wire = new ObjectWire(createMsgpackCodec({ codeGeneration: false }, logger));
  const origin = { node: host.name, exposeStacks: host.options.exposeStacks };
  const { contexts } = host.clusterParts;
  const { objectSlots } = host.environment;
  const objects = new NodeObjects(
    {
      placement,
      bus,
      clock,
      logger,
      wire,
      contexts,
      chooseSlots: async (role) => (objectSlots === undefined ? running.chooseSlots(role) : { slots: objectSlots }),
      node: objectNodeOf(host),
      createId: () => host.environment.secrets.randomBytes(16).toHex(),
      health: healthOf(host),
      stopRequested: host.stopRequested,
    },
    origin,
  );
  rpc.register(
    objectsContract,
    {
      types: () => listTypes(objects, placement),
      info: (address) => describeObject(objects, address),
      call: (call, { signal }) => objects.call(call, call.method, call.input, { signal }),
    },
    { id: 'node' },
  );
  const metrics = new CounterMetrics(parts, () => readMetrics(objects));
  return {
    objects,
    drain: () => objects.drain(),
    handOver: (drainMs) => objects.handOver(drainMs),
    stop: () => metrics.stop(),
  };
}

function listTypes({ types }: NodeObjects, placement: Placement): readonly TypeInfo[] {
  const roles = placement.info();
  const infos: TypeInfo[] = [];
  for (const [type, { role, loadedCount }] of types) {
    const info = roles.find((one) => one.role === role.name);
    if (info === undefined) continue;
    const { kept: _kept, waiting: _waiting, ...counts } = info;
    infos.push({ type, ...counts, loaded: loadedCount });
  }
  return infos;
}

function describeObject(objects: NodeObjects, address: ObjectAddress): ObjectInfo {
  const placed = objects.explain(address);
  const type = objects.types.get(address.type);
  const record = type?.role.owns(address.key) === true ? type.role.read(address.key) : undefined;
  if (type === undefined || record === undefined) return placed;
  const { reminders: stored, outbox } = type.codec.readRecord(record);
  const reminders = stored.map(({ name, atMs, failures }) => ({ name, atMs, failures }));
  return {
    ...placed,
    stored: { bytes: record.length, reminders, ...(outbox.length > 0 && { outbox: outbox.length }) },
  };
}

function readMetrics({ types }: NodeObjects): readonly CounterReading[] {
  return [...types].flatMap(([type, { counts, loadedCount }]) => [
    objectMetrics.events.reading(counts, { type }),
    objectMetrics.loaded.reading(loadedCount, { type }),
  ]);
}
