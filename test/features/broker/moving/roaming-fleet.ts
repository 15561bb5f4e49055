import { after } from '../../../../src/base/clock.ts';
import { every } from '../../../../src/base/time/every.ts';
import { sleep } from '../../../../src/base/time/waiting.ts';
import { SimBrokers } from '../../../testing/scenarios/broker/sim-brokers.ts';
import { type SimClientOptions, SimMqttClient } from '../../../testing/scenarios/broker/sim-mqtt-client.ts';
import { nodes } from '../cluster-fixture.ts';

/** Clients that begin at node a. They give a connect 10 s, and try again 1 to 5 s after a connection has ended. */
export class RoamingFleet {
  readonly brokers: SimBrokers;
  readonly clients: SimMqttClient[] = [];
  /** The nodes that clients reconnect to, in turns. With none they stay away. */
  targets: readonly string[] = ['b', 'c'];
  /** Each node checks one password at a time. */
  loginMs = 0;
  timeouts = 0;
  longestAwayMs = 0;
  readonly #leftMs = new Map<SimMqttClient, number>();
  readonly #triedMs = new Map<SimMqttClient, number>();
  #turn = 0;

  constructor(brokers = new SimBrokers(1, nodes)) {
    this.brokers = brokers;
    brokers.openLogins = ({ parts: { clock } }) => {
      let freeMs = 0;
      return [
        async () => {
          freeMs = Math.max(freeMs, clock.now()) + this.loginMs;
          await sleep(clock, freeMs - clock.now());
          return { kind: 'admitted' };
        },
      ];
    };
  }

  async start(count: number, optionsOf = (_at: number): Partial<SimClientOptions> => ({})): Promise<this> {
    const { cluster } = await this.brokers.startAll();
    await cluster.pass(7000);
    for (let at = 0; at < count; at += 1) {
      const client = new SimMqttClient(cluster, { clientId: `d${at}`, ...optionsOf(at) });
      this.clients.push(client);
      client.connect('a');
      if (at % 100 === 99) await cluster.pass(100);
    }
    await this.untilConnected();
    every(cluster.simulator, 100, () => {
      for (const client of this.clients) this.#look(client);
    });
    return this;
  }

  async untilConnected(): Promise<void> {
    const { cluster } = this.brokers;
    for (const client of this.clients) await cluster.until(() => client.state === 'connected');
  }

  /** Returns the simulated milliseconds until the work is done. */
  async measure(work: Promise<unknown>): Promise<number> {
    const { cluster } = this.brokers;
    const beganMs = cluster.simulator.now();
    await cluster.settle(work, 400_000);
    return cluster.simulator.now() - beganMs;
  }

  #look(client: SimMqttClient): void {
    const { simulator } = this.brokers.cluster;
    const now = simulator.now();
    if (client.state === 'connected') {
      this.#leftMs.delete(client);
      return;
    }
    const leftMs = this.#leftMs.get(client) ?? now;
    this.#leftMs.set(client, leftMs);
    this.longestAwayMs = Math.max(this.longestAwayMs, now - leftMs);
    const triedMs = this.#triedMs.get(client) ?? 0;
    if (now <= triedMs + (client.state === 'connecting' ? 10_000 : 0)) return;
    if (client.state === 'connecting') this.timeouts += 1;
    client.drop();
    const target = this.targets[(this.#turn += 1) % this.targets.length];
    if (target === undefined) return;
    const nextMs = after(now, 1000 + simulator.random.below(4000));
    this.#triedMs.set(client, nextMs);
    simulator.setTimer(nextMs, () => client.connect(target));
  }
}
