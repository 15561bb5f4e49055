/**
 * The cost of an event between buses without sockets: publish, route, lane, frame, and the reverse at the receiver.
 * With a codec that does nothing, this is the cost of the bus alone.
 */
import { createClusterBus, type ClusterBus } from '../../src/cluster/bus/cluster/create-cluster-bus.ts';
import { SharedTables } from '../../src/cluster/table/shared-tables.ts';
import { createMsgpackCodec } from '../../src/io/codec/msgpack-codec.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import type { LaneCodec } from '../../src/io/codec/api.ts';
import { MemoryLinks } from '../../test/testing/memory-links.ts';
import { Simulator } from '../../src/testing/simulator.ts';
import { iotEvent } from '../payload.ts';
import type { MicroCase } from './case.ts';

const topic = 'bench/events/0';
const events = Array.from({ length: 1024 }, (_, index) => iotEvent(index));
const turnEvents = 64;

/** Writes 100 bytes for any value, and always decodes the same value. */
function emptyCodec(): LaneCodec {
  const bytes = new Uint8Array(100);
  const value = iotEvent(0);
  const encoder = {
    definitionCount: 0,
    needed: 0,
    definition: () => bytes,
    encode: () => bytes,
    encodeInto: (_: unknown, writer: { bytes(source: Uint8Array): void }) => writer.bytes(bytes),
  };
  const decoder = { definitionCount: 0, needed: 0, define: () => true, decode: () => value };
  return {
    name: 'application/x-nothing',
    capabilities: [],
    encode: () => bytes,
    decode: () => value,
    createEncoder: () => encoder,
    createDecoder: () => decoder,
  };
}

async function startNodes(receivers: number, codec: () => LaneCodec): Promise<{ sim: Simulator; buses: ClusterBus[] }> {
  const sim = new Simulator({ seed: 1 });
  const hub = new MemoryLinks(sim);
  const buses: ClusterBus[] = [];
  for (let index = 0; index <= receivers; index += 1) {
    const { links, membership, id } = hub.add(`node-${index}`);
    const shared = { links, membership, clock: sim, logger: silentLogger, metrics: new ProcessMetrics() };
    const tables = new SharedTables(shared);
    const bus = createClusterBus({ ...shared, tables, random: sim.random.fork(id.name), self: id, codec: codec() });
    await tables.start();
    await bus.start();
    buses.push(bus);
  }
  return { sim, buses };
}

async function flow(name: string, receivers: number, codec: () => LaneCodec): Promise<MicroCase> {
  const { sim, buses } = await startNodes(receivers, codec);
  const [sender, ...others] = buses;
  if (sender === undefined) throw new Error('no sender');
  let got = 0;
  for (const bus of others) bus.subscribe(topic, () => void (got += 1));
  await sim.runAsync(1000);
  const work = (count: number): void => {
    for (let done = 0; done < count; done += turnEvents) {
      for (let index = 0; index < turnEvents; index += 1) sender.publish(topic, events[(done + index) % events.length]);
      sim.run(1);
    }
  };
  return {
    name,
    make() {
      got = 0;
      work(turnEvents);
      if (got !== turnEvents * receivers) throw new Error(`${got} events came`);
      return work;
    },
  };
}

/** One to one and one to ten, with and without what the codec costs. */
export const cases: readonly MicroCase[] = [
  await flow('1:1, no codec', 1, emptyCodec),
  await flow('1:1, msgpack', 1, createMsgpackCodec),
  await flow('1:10, no codec', 10, emptyCodec),
];
