import type { Clock } from '../../../../src/base/clock.ts';
import { readField } from '../../../../src/base/errors.ts';
import { pickRandom, type Random } from '../../../../src/base/random.ts';
import { endsInTime, sleep } from '../../../../src/base/time/waiting.ts';
import { createTimedProtocol, SimFleet } from '../devices/sim-fleet.ts';
import { SimRules, yamlToRules } from '../rules/sim-rules.ts';
import { beginDiskOutage, diskOutages } from '../storage/disk-outages.ts';
import { jumpClock } from '../../chaos-run.ts';
import { beginGrayFailure, grayFailures } from '../../gray-failures.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { addCount, type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import { nodeSinksOf } from '../../../../src/state/sinks/api/node-sinks-of.ts';
import { findAlarmErrors } from './alarms-checker.ts';
import { boilerRule, SimBoilers } from './sim-boilers.ts';

/**
 * Simulates an alarm rule on three replicated nodes, each of which suffers a fault in turn. Devices send reports that
 * say whether they are too hot, most of which change nothing. An acknowledged report must take effect exactly once, so
 * each alarm must change exactly as often as its device's reports do. `SimBoilers` also checks that a late report never
 * overwrites a newer one.
 */
export const alarmsScenario: SimScenario = {
  name: 'alarms',
  weight: 25,
  summary:
    'devices get hot and cool again, and repeat old reports through any node, while each node in turn is killed, paused, partitioned or stopped, flaps, or has a wrong clock or a full, slow or hanging disk: each alarm changes exactly when the reports of its device do, and in the end alarms and latest values agree with the newest reports',
  run: (seed) => new AlarmsRun(seed).run(),
};

const names = ['a', 'b', 'c'];
/**
 * `reset` and `silent` kill the node, with and without resetting its connections. `cut` partitions it, and `clock`
 * makes its wall clock jump.
 */
const faultKinds = ['reset', 'pause', 'cut', 'silent', 'stop', 'clock', ...diskOutages, ...grayFailures] as const;
const rule = "{ name: hot, from: '/in/{device}', each: device, alarm: { raise: value } }";
const senders = 6;
const ackTimeoutMs = 8000;

interface Report {
  readonly isHot: boolean;
  /**
   * Message id by which the cluster detects duplicates, as for MQTT QoS 2. A report with an id may be repeated at any
   * time.
   */
  readonly id: string | undefined;
}

interface Device {
  readonly name: string;
  readonly reports: Report[];
  /** Number of reports in a burst that was not acknowledged. If it is above 0, the device sends nothing more. */
  unacknowledgedCount: number;
}

class AlarmsRun {
  readonly #seed: number;
  readonly #rules: SimRules;
  readonly #fleet: SimFleet;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #devices: Device[] = [];
  readonly #counts: Record<string, number> = {};
  /** The nodes that accept reports. */
  readonly #ready = new Set(names);
  #isSending = true;

  constructor(seed: number) {
    this.#seed = seed;
    this.#rules = new SimRules(seed, names, {
      rules: (clock) => yamlToRules(`${rule}\n---${boilerRule}`, clock),
      node: withReplication(names),
    });
    this.#fleet = new SimFleet(this.#rules.cluster, createTimedProtocol());
    // Nodes distrust a jump of their own clock, as real nodes do.
    this.#rules.cluster.doubtsJumps = true;
    this.#clock = this.#rules.cluster.network.machine('clients').clock;
    this.#random = this.#rules.cluster.simulator.random.fork('devices');
  }

  async run(): Promise<SimOutcome> {
    const { cluster } = this.#rules;
    await this.#start(...names);
    await cluster.settle(cluster.node('a').streams.define('alarms', { topics: ['/alarm/**'] }));
    const sending = Promise.all(Array.from({ length: senders }, () => this.#sendAll()));
    const boilers = new SimBoilers(this.#fleet, () => [...this.#ready]);
    await cluster.pass(4000);
    for (const [index, name] of names.entries()) await this.#injectFault(name, this.#seed + index);
    this.#isSending = false;
    await cluster.settle(sending);
    await boilers.stop();
    const boilerErrors = await boilers.check();
    const changes = await cluster.settle(this.#readChanges());
    const devices = this.#devices.map(({ name, reports, unacknowledgedCount: openCount }) => {
      return { name, unacknowledgedCount: openCount, acknowledged: reports.map(({ isHot }) => isHot) };
    });
    const acknowledged = devices.reduce((sum, device) => sum + device.acknowledged.length, 0);
    const faults = [...findAlarmErrors(devices, changes), ...boilerErrors];
    if (acknowledged < 10 * devices.length) faults.push(`only ${acknowledged} reports were acknowledged`);
    return toOutcome(cluster.simulator, faults, { ...this.#counts, acknowledged, changes: changes.length });
  }

  async #start(...nodeNames: readonly string[]): Promise<void> {
    const { cluster } = this.#rules;
    await this.#rules.start(...nodeNames);
    await cluster.settle(Promise.all(nodeNames.map((name) => this.#fleet.open(cluster.node(name)))));
  }

  /**
   * Sends reports as one device until the run ends. If a report is not acknowledged, it may still take effect at any
   * later time, and the number of alarm changes for further reports could not be predicted. So the loop then continues
   * as a new device.
   */
  async #sendAll(): Promise<void> {
    let device: Device | undefined;
    while (this.#isSending) {
      // Create a device at the start, and after each unacknowledged burst.
      if (device?.unacknowledgedCount !== 0) {
        device = { name: `d${this.#devices.length}`, reports: [], unacknowledgedCount: 0 };
        this.#devices.push(device);
      }
      await this.#sendBurst(device);
      await sleep(this.#clock, this.#random.below(600));
    }
  }

  /**
   * Sends a short burst of reports, so close together that each can catch up with the previous one at any stage of
   * processing.
   */
  async #sendBurst(device: Device): Promise<void> {
    const random = this.#random;
    const node = pickRandom(random, [...this.#ready]);
    const durablePublisher = nodeSinksOf(this.#rules.cluster.node(node));
    const outcomes: Promise<unknown>[] = [];
    let storedCount = 0;
    const send = ({ isHot, id }: Report): void => {
      // `keep` publishes a report durably. The outcome `kept` is its acknowledgement.
      const stored = durablePublisher.keep(`/in/${device.name}`, isHot, { id });
      outcomes.push(stored.then(({ kind }) => (storedCount += Number(kind === 'kept'))));
    };
    const earlierReport = device.reports.slice(-8).find(({ id }) => id !== undefined);
    if (earlierReport !== undefined && random.below(3) === 0) {
      addCount(this.#counts, 'repeated');
      send(earlierReport);
    }
    const reports: Report[] = [];
    for (let left = 1 + random.below(3); left > 0 && this.#ready.has(node); left -= 1) {
      const id = random.below(5) === 0 ? String(device.reports.length + reports.length) : undefined;
      const report = { isHot: random.below(4) === 0, id };
      reports.push(report);
      send(report);
      if (random.below(4) > 0) await sleep(this.#clock, random.below(30) / 10);
    }
    await endsInTime(this.#clock, ackTimeoutMs, Promise.all(outcomes));
    if (storedCount === outcomes.length) device.reports.push(...reports);
    else device.unacknowledgedCount = reports.length;
  }

  async #injectFault(name: string, faultIndex: number): Promise<void> {
    const { cluster } = this.#rules;
    const kind = faultKinds[faultIndex % faultKinds.length] ?? 'reset';
    const outageMs = pickRandom(this.#random, [1000, 7000]);
    addCount(this.#counts, kind);
    let repair: (() => void) | undefined;
    // Devices can still reach a node that is partitioned or has no working disk.
    if (kind === 'cut') cluster.network.faults.isolate(name);
    else if (kind === 'clock') repair = jumpClock(cluster, name, this.#random);
    else if (kind === 'full' || kind === 'hanging' || kind === 'noFiles') {
      repair = beginDiskOutage(cluster.disk(name), kind, this.#random);
    } else if (kind === 'slowDisk' || kind === 'flapping') {
      repair = beginGrayFailure(cluster, name, kind, this.#random);
      await cluster.pass(10_000);
    } else {
      this.#ready.delete(name);
      if (kind === 'stop') await cluster.settle(cluster.stop(name));
      else if (kind === 'pause') cluster.network.machine(name).loop.stall(outageMs, 'timer');
      else cluster.kill(name, kind);
    }
    await cluster.pass(outageMs);
    repair?.();
    cluster.network.faults.heal();
    if (!cluster.running.includes(name)) await this.#start(name);
    this.#ready.add(name);
    await cluster.pass(7000);
  }

  async #readChanges(): Promise<string[]> {
    const keys: string[] = [];
    const stream = await this.#rules.cluster.node('a').streams.open('alarms');
    for await (const { value } of stream.read({ untilNow: true, onGap: () => undefined })) {
      keys.push(String(readField(value, 'key')));
    }
    return keys;
  }
}
