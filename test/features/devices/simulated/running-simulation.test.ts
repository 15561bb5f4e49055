import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { generate, type Packet, parser } from 'mqtt-packet';
import { read } from '../../../../src/config/read.ts';
import { simulationFields } from '../../../../src/features/devices/simulated/options.ts';
import { RunningSimulation } from '../../../../src/features/devices/simulated/running-simulation.ts';
import type { Connection, ConnectionHandlers } from '../../../../src/io/transport/connections.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';

const nothing = (): void => undefined;

/** A connection to a broker that confirms the login and the filters, and says nothing else. */
function createAdmittingConnection(): Connection {
  let handlers: ConnectionHandlers | undefined;
  const version = { protocolVersion: 5 };
  const answer = (packet: Packet): void => queueMicrotask(() => handlers?.onBytes(generate(packet, version)));
  const packets = parser(version).on('packet', (packet) => {
    if (packet.cmd === 'connect') answer({ cmd: 'connack', sessionPresent: false, reasonCode: 0 });
    if (packet.cmd !== 'subscribe') return;
    answer({ cmd: 'suback', messageId: packet.messageId ?? 0, granted: packet.subscriptions.map(() => 1) });
  });
  const close = (): void => queueMicrotask(() => handlers?.onClosed('ended'));
  return {
    remote: 'broker:1883',
    certificate: undefined,
    bufferedBytes: 0,
    listen: (given) => void (handlers = given),
    write: (bytes) => void packets.parse(Buffer.from(bytes)),
    pause: nothing,
    resume: nothing,
    end: close,
    destroy: close,
  };
}

/** Simulates one device more than the machine has ports. Its broker admits each device. */
function start(ports: number): { cluster: SimCluster; simulation: RunningSimulation } {
  const cluster = new SimCluster(1, []);
  const clock = cluster.simulator;
  const product = { name: 'p' };
  const settings = read(simulationFields, { product, brokers: 'broker', rate: 100_000 }, { ownerName: 'the test' });
  let used = 0;
  const dial = async (): Promise<Connection> => {
    if (used === ports) throw Object.assign(new Error('no port'), { code: 'EADDRNOTAVAIL' });
    used += 1;
    return createAdmittingConnection();
  };
  const plan = { ...settings, product, createHash: () => createHash('sha256') };
  const downloads = { add: nothing, cancel: nothing, stop: nothing };
  const ids = Array.from({ length: ports + 1 }, (_, at) => `d${at}`);
  return { cluster, simulation: new RunningSimulation({ clock, plan, dials: [dial], downloads }, ids, settings) };
}

describe('a simulation without a free port', () => {
  it('fails with an error that names the remedy @slow', async () => {
    const { cluster, simulation } = start(10_000);
    await assert.rejects(cluster.settle(simulation.ended()), {
      code: 'overloaded',
      message: /no free port.*more addresses/,
    });
  });

  it('keeps retrying if it has so few connections that the address must be the cause', async () => {
    const { cluster, simulation } = start(2);
    await cluster.pass(5000);
    assert.equal(simulation.stats().online, 2);
    await cluster.settle(simulation.stop());
    await simulation.ended();
  });
});
