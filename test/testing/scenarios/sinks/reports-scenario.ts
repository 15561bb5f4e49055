import { every } from '../../../../src/base/time/every.ts';
import { pickRandom } from '../../../../src/base/random.ts';
import { type Arrival, SimTarget } from '../bridges/sim-target.ts';
import { SimBrokers } from '../broker/sim-brokers.ts';
import { SimMqttClient } from '../broker/sim-mqtt-client.ts';
import { createTimedProtocol, SimFleet } from '../devices/sim-fleet.ts';
import { nodeRunners, startRunner } from '../../../../src/features/rules/cluster/node-runners.ts';
import { yamlToRules } from '../rules/sim-rules.ts';
import { beginDiskOutage, diskOutages } from '../storage/disk-outages.ts';
import { jumpClock } from '../../chaos-run.ts';
import { beginGrayFailure, grayFailures } from '../../gray-failures.ts';
import { withReplication } from '../../../../src/testing/sim-cluster.ts';
import { addCount, type SimOutcome, type SimScenario, toOutcome } from '../../sim-scenario.ts';
import { findReportErrors, type SinkContents } from './reports-checker.ts';
import { boilerRule, SimBoilers } from './sim-boilers.ts';

/** Sends reports through the brokers of three nodes with replication, to a stream, three rules and a bridge. */
export const reportsScenario: SimScenario = {
  name: 'reports',
  weight: 25,
  summary:
    'reports by MQTT 3.1.1 and 5, on raw topics and through the device gateway, while each node in turn is killed, paused, partitioned or stopped, flaps, loses its files, or has a wrong clock or a full, slow or hanging disk, and then all lose their power: each acknowledged one is recorded, bridged and has one alarm, and in the end alarms and latest values agree with the newest reports',
  run: (seed) => new ReportsRun(seed).run(),
};

const names = ['a', 'b', 'c'];
const tickMs = 400;
/**
 * Extra clients in every third run, which send rarely. With many slow senders, a node holds their reports for up to
 * `lingerMaxMs`, so that they share a batch. Most faults then hit a batch that has not been sent yet.
 */
const slowClients = { count: 24, periodTicks: 11, lingerMaxMs: 1000 };
/**
 * `reset` and `silent` kill the node, with and without resetting its connections. `cut` partitions it, and `skew` does
 * so asymmetrically. `removal` deletes its files, and `clock` makes its wall clock jump.
 */
const faultKinds = [
  'reset',
  'pause',
  'cut',
  'silent',
  'stop',
  'skew',
  'removal',
  'clock',
  ...diskOutages,
  ...grayFailures,
] as const;
const topics = ['/mqtt/plant/**', '/device/meter/*/message/**'];
/**
 * Each report has its own name in the place of `{device}`, so `hot` raises one alarm for each report. `ticket`
 * republishes each alarm, which tests a rule that consumes the output of another one.
 */
const rules = `
name: hot
from: ['/mqtt/plant/{device}', '/device/meter/{device}/message/**']
each: device
alarm: { raise: 'true' }
---
name: ticket
from: /alarm/hot/{device}
to: /ticket/{device}
---${boilerRule}`;

interface Report {
  readonly name: string;
  readonly payload: string;
  readonly client: SimMqttClient;
  /** True at QoS 1, where a resent report may count again. Only a QoS 2 message has an id. */
  readonly mayRepeat: boolean;
  /** How often the broker may have received the report as a new message, which bounds its duplicates. */
  sendsMax: number;
}

/**
 * One run of the reports scenario. A report is a message from a device, and a sink is a stream, rule or bridge that
 * selects its topic. Every acknowledged report must reach every sink.
 *
 * MQTT clients publish uniquely named reports at QoS 1 and 2, on raw topics and through the device gateway, and
 * reconnect to a random node when they make no progress. Each node in turn suffers one fault, selected by the seed, and
 * is repaired. With an odd seed, all nodes then lose power. At the end, `findReportErrors` compares the acknowledged
 * reports with the streams and the bridge's server, and `SimBoilers` checks latest values and alarms against the newest
 * reports.
 */
class ReportsRun {
  readonly #seed: number;
  readonly #brokers: SimBrokers;
  readonly #fleet: SimFleet;
  /** The nodes whose gateways and rules have started. */
  readonly #started = new Set<string>();
  readonly #bridgedMessages: Arrival[] = [];
  readonly #reports: Report[] = [];
  readonly #counts: Record<string, number> = {};
  #isSending = true;

  constructor(seed: number) {
    this.#seed = seed;
    const { lingerMaxMs } = slowClients;
    this.#brokers = new SimBrokers(seed, names, { slots: 4 }, { ...withReplication(names), lingerMaxMs });
    const fleet = new SimFleet(this.#brokers.cluster, createTimedProtocol());
    this.#fleet = fleet;
    // Nodes distrust a jump of their own clock, as real nodes do.
    this.#brokers.cluster.doubtsJumps = true;
    this.#brokers.openDevices = async (node) => {
      await fleet.open(node, true);
      return {
        accept: (client) => fleet.accept(node.name, client),
        findCommandFilter: () => undefined,
        reportUnreceived: () => undefined,
      };
    };
  }

  async run(): Promise<SimOutcome> {
    const { cluster } = this.#brokers;
    await cluster.settle(new SimTarget(cluster, 'cloud', this.#bridgedMessages).listen());
    await this.#start(names);
    const { streams } = cluster.node('a');
    await cluster.settle(streams.define('reports', { topics, retention: { age: '7d' } }));
    await cluster.settle(cluster.node('b').streams.define('alarms', { topics: ['/alarm/**', '/ticket/**'] }));
    const clients = this.#startClients();
    const boilers = new SimBoilers(this.#fleet, () => cluster.running.filter((name) => this.#started.has(name)));
    await cluster.pass(3000);
    for (const [index, name] of names.entries()) await this.#injectFault(name, this.#seed + index);
    this.#isSending = false;
    await boilers.stop();
    // Cut the power right after the last reports, before their values have been written to the stored state of their
    // devices.
    if (this.#seed % 2 === 1) await this.#cutPower();
    const boilerErrors = await boilers.check();
    await cluster.pass(2000);
    const faults = clients.some(({ openCount }) => openCount > 0) ? ['reports still wait after the last repair'] : [];
    const sent = this.#reports.map(({ name, payload, client, sendsMax }) => {
      return { name, sendsMax, isAcknowledged: client.acknowledged.has(payload) };
    });
    const sinkContents = await cluster.settle(this.#readSinks());
    const acknowledged = sent.filter(({ isAcknowledged }) => isAcknowledged).length;
    if (acknowledged < sent.length / 2) faults.push(`only ${acknowledged} of ${sent.length} reports were acknowledged`);
    const repeated = sinkContents.records.length - new Set(sinkContents.records).size;
    const counts = { ...this.#counts, sent: sent.length, acknowledged, repeated };
    return toOutcome(cluster.simulator, [...faults, ...boilerErrors, ...findReportErrors(sent, sinkContents)], counts);
  }

  async #start(nodeNames: readonly string[]): Promise<void> {
    const { cluster } = this.#brokers;
    await this.#brokers.open(nodeNames);
    const starts = nodeNames.map(async (name) => {
      const node = cluster.node(name);
      const ruleCluster = { ...(await nodeRunners(node).host.cluster()), slots: 4 };
      await startRunner(node, yamlToRules(rules, node.parts.clock), {}, { cluster: async () => ruleCluster });
      await node.bridges.start('up', { server: 'tcp://cloud', connectTimeout: '1s', forwards: topics });
    });
    await cluster.settle(Promise.all(starts));
    for (const name of nodeNames) this.#started.add(name);
  }

  #startClients(): readonly SimMqttClient[] {
    const { cluster } = this.#brokers;
    const random = cluster.simulator.random.fork('devices');
    const length = names.length + (this.#seed % 3 === 1 ? slowClients.count : 0);
    const clients = Array.from({ length }, (_, index) => {
      const name = names[index % names.length] ?? '';
      const isSlow = index >= names.length;
      const client = new SimMqttClient(cluster, {
        clientId: isSlow ? `slow-${index}` : `on-${name}`,
        protocolVersion: (this.#seed + index) % 2 === 0 ? 4 : 5,
        onAdmitted: (connectedClient) => this.#countResends(connectedClient),
      });
      client.connect(name);
      return {
        client,
        periodTicks: isSlow ? slowClients.periodTicks : 1,
        ticks: index,
        quietTicks: 0,
        acknowledged: 0,
      };
    });
    every(cluster.network.machine('clients').clock, tickMs, () => {
      for (const sender of clients) {
        const { client } = sender;
        const isDue = (sender.ticks += 1) % sender.periodTicks === 0 && this.#isSending;
        // `openCount` is the number of the client's messages that await an acknowledgement, and `away` means
        // disconnected.
        const isWaiting = client.state === 'connecting' || client.openCount > 0;
        // Count the ticks in which the client has waited without a new acknowledgement. After 20 of them, it
        // reconnects.
        sender.quietTicks = isWaiting && client.acknowledged.size === sender.acknowledged ? sender.quietTicks + 1 : 0;
        sender.acknowledged = client.acknowledged.size;
        if (client.state === 'away' || sender.quietTicks > 20) {
          sender.quietTicks = 0;
          client.connect(pickRandom(random, names));
        } else if (isDue && client.state === 'connected' && client.openCount < 8) {
          this.#send(client, pickRandom(random, [1, 2] as const), random.below(2) === 0);
        }
      }
    });
    return clients.map(({ client }) => client);
  }

  #send(client: SimMqttClient, qos: 1 | 2, isRaw: boolean): void {
    const name = `d${this.#reports.length}`;
    const payload = JSON.stringify({ name });
    this.#reports.push({ name, payload, client, mayRepeat: qos === 1, sendsMax: 1 });
    client.publish(isRaw ? `plant/${name}` : `meter/${name}/report`, payload, qos);
  }

  /** Called after each CONNACK, when the client resends its unacknowledged reports. */
  #countResends(client: SimMqttClient): void {
    for (const report of this.#reports) {
      const isSentAgain = report.client === client && !client.acknowledged.has(report.payload);
      if (isSentAgain && report.mayRepeat) report.sendsMax += 1;
    }
  }

  /** Injects one fault at a node, repairs it, and waits 6 s. */
  async #injectFault(name: string, faultIndex: number): Promise<void> {
    const { cluster } = this.#brokers;
    const random = cluster.simulator.random.fork(`fault ${name}`);
    const kind = faultKinds[faultIndex % faultKinds.length] ?? 'reset';
    const outageMs = pickRandom(random, [2000, 10_000]);
    addCount(this.#counts, kind);
    // Inject the fault while reports are in flight.
    const { length } = this.#reports;
    await cluster.until(() => this.#reports.length > length);
    await cluster.pass(random.below(100) / 10);
    let repair: (() => void) | undefined;
    if (kind === 'stop' || kind === 'reset' || kind === 'silent') await this.#stopOrKill(name, kind);
    else if (kind === 'pause') cluster.network.machine(name).loop.stall(outageMs, 'timer');
    else if (kind === 'cut') for (const other of names.filter((one) => one !== name)) this.#cut(name, other);
    else if (kind === 'skew') this.#cutAsymmetrically(name);
    else if (kind === 'clock') repair = jumpClock(cluster, name, random);
    else if (kind === 'removal') cluster.disk(name).remove(/./);
    else if (kind === 'slowDisk' || kind === 'flapping') {
      repair = beginGrayFailure(cluster, name, kind, random);
      await cluster.pass(10_000);
    } else repair = beginDiskOutage(cluster.disk(name), kind, random);
    await cluster.pass(outageMs);
    repair?.();
    cluster.network.faults.heal();
    if (!cluster.running.includes(name)) await this.#start([name]);
    await cluster.pass(6000);
  }

  async #cutPower(): Promise<void> {
    const { cluster } = this.#brokers;
    addCount(this.#counts, 'power cut');
    cluster.failPower(...names);
    await this.#start(names);
    await cluster.pass(10_000);
  }

  async #stopOrKill(name: string, how: 'stop' | 'reset' | 'silent'): Promise<void> {
    const { cluster } = this.#brokers;
    this.#started.delete(name);
    if (how === 'stop') await cluster.settle(cluster.stop(name));
    else cluster.kill(name, how);
  }

  /** Cuts two nodes off from each other. Devices can still reach both. */
  #cut(left: string, right: string): void {
    const { faults } = this.#brokers.cluster.network;
    faults.cut(left, right);
    faults.cut(right, left);
  }

  /**
   * Cuts one direction to each of the other two nodes. Gossip still gets through, but none of the node's connections
   * work.
   */
  #cutAsymmetrically(name: string): void {
    const { faults } = this.#brokers.cluster.network;
    const [next = '', last = ''] = names.filter((one) => one !== name);
    faults.cut(name, next);
    faults.cut(last, name);
  }

  async #readSinks(): Promise<SinkContents> {
    const read = async (stream: string, pattern: string): Promise<string[]> => {
      const found: string[] = [];
      const opened = await this.#brokers.cluster.node('a').streams.open(stream);
      for await (const { topic } of opened.read({ topics: [pattern], untilNow: true, onGap: () => undefined })) {
        found.push(findName(topic));
      }
      return found;
    };
    return {
      records: await read('reports', '/**'),
      alarms: await read('alarms', '/alarm/**'),
      tickets: await read('alarms', '/ticket/**'),
      bridged: [
        ...new Map(
          this.#bridgedMessages.map((arrival) => [deduplicationKey(arrival), findName(arrival.text)]),
        ).values(),
      ],
    };
  }
}

/**
 * Returns the key by which repeats of one bridged message are counted once. A bridge may deliver a message again under
 * the same id. That also happens if a device resends a report after the leader of the bridge's queue has changed,
 * because the new leader does not know the ids that were already delivered. Such a repeat differs only in `timeMs`, the
 * time when the broker received it, so the key omits that field.
 */
function deduplicationKey({ id, text }: Arrival): string {
  return `${id} ${text.replace(/"timeMs":\d+/, '')}`;
}

/** Extracts the name of the report from a topic or a payload. */
function findName(text: string): string {
  return /\bd\d+\b/.exec(text)?.[0] ?? text;
}
