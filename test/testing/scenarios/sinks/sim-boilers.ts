import { after, type Clock } from '../../../../src/base/clock.ts';
import { pickRandom, type Random } from '../../../../src/base/random.ts';
import { endsInTime, sleep } from '../../../../src/base/time/waiting.ts';
import type { SimDevice, SimFleet } from '../devices/sim-fleet.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { findNewestErrors, hotAbove } from './newest-checker.ts';

/** The rule that `SimBoilers` needs on each node. */
export const boilerRule = `
name: boiler-hot
from: /device/boiler/{device}/message/property/report
each: device
alarm: { raise: value.properties.t > ${hotAbove} }
to: /boiler-hot/{device}
`;

const senders = 4;
const timeoutMs = 2500;

interface Boiler {
  readonly id: string;
  readonly hasClock: boolean;
  readonly reports: { readonly t: number; readonly ts?: number }[];
  connection: SimDevice | undefined;
}

/**
 * Simulated devices with which the `reports` and `alarms` scenarios check that a late report never overwrites a newer
 * one. Each boiler reports a temperature `t`. In the end, its stored latest value and its alarm must match its newest
 * report.
 *
 * If a report is not acknowledged in time, a boiler abandons it and sends a newer one over another connection. It then
 * stays silent, so that no further report can hide the effect of the late one. Every second boiler has a clock, sends a
 * timestamp `ts`, and also repeats an old report. The fleet must use `createTimedProtocol`.
 */
export class SimBoilers {
  readonly #fleet: SimFleet;
  readonly #findNodes: () => readonly string[];
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #boilers: Boiler[] = [];
  readonly #sending: Promise<unknown>;
  #isSending = true;

  /** Starts sending immediately. `findNodes` returns the nodes that have a gateway. */
  constructor(fleet: SimFleet, findNodes: () => readonly string[]) {
    this.#fleet = fleet;
    this.#findNodes = findNodes;
    this.#clock = fleet.cluster.network.machine('clients').clock;
    this.#random = fleet.cluster.simulator.random.fork('boilers');
    this.#sending = Promise.all(Array.from({ length: senders }, () => this.#sendAll()));
  }

  /** Stops sending. All faults must have ended before this call. */
  async stop(): Promise<void> {
    this.#isSending = false;
    await this.#fleet.cluster.settle(this.#sending);
  }

  /** Compares the latest values and alarms with the newest reports. Call it after `stop`. */
  async check(): Promise<string[]> {
    const { cluster } = this.#fleet;
    await cluster.pass(3000);
    const node = cluster.node('a');
    const { alarms } = await cluster.settle(clusterAlarms(node).list({ rule: 'boiler-hot', limit: 1000 }));
    const finalStates = this.#boilers.map(async ({ id, reports }) => {
      const { properties } = await node.devices.read(`boiler/${id}`);
      const hasAlarm = alarms.some(({ key }) => key === id);
      return { name: id, newest: reports.at(-1)?.t ?? Number.NaN, latest: properties['t'], hasAlarm };
    });
    return findNewestErrors(await cluster.settle(Promise.all(finalStates)));
  }

  async #sendAll(): Promise<void> {
    while (this.#isSending) {
      const { length } = this.#boilers;
      const boiler: Boiler = { id: `b${length}`, hasClock: length % 2 === 1, reports: [], connection: undefined };
      this.#boilers.push(boiler);
      await this.#runBoiler(boiler);
    }
  }

  /**
   * Sends reports until one is acknowledged after a failure, or after the sending has stopped. The last report is
   * therefore always acknowledged.
   */
  async #runBoiler(boiler: Boiler): Promise<void> {
    const random = this.#random;
    let hasFailed = false;
    for (
      let isAcknowledged = false;
      !isAcknowledged || (this.#isSending && !hasFailed);
      hasFailed ||= !isAcknowledged
    ) {
      const wasHot = (boiler.reports.at(-1)?.t ?? 0) > hotAbove;
      // After a failure, switch between hot and cool, so that a late report would give the wrong alarm state.
      const isHot = hasFailed ? !wasHot : random.below(3) === 0;
      // The fraction makes each temperature unique.
      const t = (isHot ? 90 : 20) + boiler.reports.length / 1000;
      const report = boiler.hasClock ? { t, ts: Math.floor(this.#clock.wallMs()) } : { t };
      boiler.reports.push(report);
      isAcknowledged = await this.#send(boiler, report);
      await sleep(this.#clock, 100 + random.below(900));
    }
    if (boiler.hasClock) await this.#send(boiler, pickRandom(random, boiler.reports));
  }

  async #send(boiler: Boiler, report: object): Promise<boolean> {
    boiler.connection ??= await this.#connect(boiler);
    const { connection } = boiler;
    if (connection === undefined) return false;
    const sent = runAt(connection.node.parts.clock, () => connection.report(report));
    if ((await endsInTime(this.#clock, timeoutMs, sent)) && (await sent)) return true;
    boiler.connection = undefined;
    // Close only half of the time, because a node may take long to notice that a device has gone.
    if (this.#random.below(2) === 0) void runAt(connection.node.parts.clock, () => connection.close('lost'));
    return false;
  }

  async #connect({ id }: Boiler): Promise<SimDevice | undefined> {
    const node = pickRandom(this.#random, this.#findNodes());
    const { clock } = this.#fleet.cluster.node(node).parts;
    let isTimedOut = false;
    const connecting = runAt(clock, () =>
      isTimedOut ? undefined : this.#fleet.connect(node, `boiler/${id}`).subscribe(),
    );
    isTimedOut = !(await endsInTime(this.#clock, timeoutMs, connecting));
    return isTimedOut ? undefined : connecting;
  }
}

/**
 * Runs `work` on a node's clock. Like bytes in a socket, the work waits while the node is paused, and never runs if it
 * has died.
 */
function runAt<T>(clock: Clock, work: () => T | Promise<T>): Promise<T> {
  return new Promise((resolve) => void clock.setTimer(after(clock.now(), 1), () => resolve(work())));
}
