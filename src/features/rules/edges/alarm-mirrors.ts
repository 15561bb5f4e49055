import { PushQueue } from '../../../base/collections/push-queue.ts';
import { ClusterError, isErrorCode, readField, withoutCode } from '../../../base/errors.ts';
import { Pending } from '../../../base/pending.ts';
import { Alarm as Timer } from '../../../base/time/alarm.ts';
import { within } from '../../../base/time/waiting.ts';
import type { Principal } from '../../../cluster/access/principal.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';
import { nameToRef } from '../../devices/api/device-names.ts';
import { skewMsMax } from '../../devices/api/machine/report-order.ts';
import { reportTopic } from '../../devices/api/device-topic.ts';
import type { Alarm } from '../api/rule-state.ts';
import { activeAlarms } from '../cluster/cluster-alarms.ts';
import { serveAlarms } from '../cluster/serve-alarms.ts';
import { placeOf } from '../receivers/machine/alarm-place.ts';
import { receiversOf } from '../receivers/node-receivers.ts';
import type { Announced, EdgeRequest, HubMessage } from '../../edge/api/alarm-channel.ts';
import {
  type EdgeAlarmList,
  type EdgeAlarmQuery,
  edgeAlarmsContract,
  edgeAlarmsMax,
  edgeTimeoutMs,
  toIdAtEdge,
} from './edge-alarms-contract.ts';
import { readEdgeAlarm } from './read-edge-alarm.ts';
import { findTwins } from './with-edge-alarms.ts';

/** Interval at which an acknowledgement on one side is copied to the other side's alarm. */
const syncIntervalMs = 5000;

/** Returns the alarms that edges have sent to a node of their hub. */
export const alarmMirrorsOf = perNode('alarms of edges', (host) => new AlarmMirrors(host));

/** What this node has of one edge. */
interface Mirror {
  readonly edge: Principal;
  readonly publish: readonly string[];
  readonly openedMs: number;
  /** The active alarms, by `placeOf`. */
  readonly alarms: Map<string, Alarm>;
  readonly responses: Map<number, Pending<unknown>>;
  partial: boolean;
  clockLagMs: EdgeAlarmList['clockLagMs'];
  /** `undefined` after the channel has ended. */
  messages: PushQueue<HubMessage> | undefined;
}

/**
 * The hub's end of the alarm channels on one node. It keeps the active alarms of each edge in memory, and passes
 * requests on to the edge. The last known alarms of an edge stay listed while it is away.
 */
class AlarmMirrors {
  readonly #host: FeatureHost;
  readonly #mirrors = new Map<string, Mirror>();
  readonly #syncTimer: Timer;
  #lastRequestId = 0;

  constructor(host: FeatureHost) {
    this.#host = host;
    this.#syncTimer = new Timer(host.parts.clock, () => void outsideCalls(() => this.#sync()));
    host.parts.onStop('alarms of edges', async () => this.#syncTimer.stop());
    host.clusterParts.rpc.register(
      edgeAlarmsContract,
      {
        list: (query) => this.#list(query),
        relay: ({ edge, request }) => this.#relay(edge, request),
        supersede: ({ edge, openedMs }) => this.#dropOlder(edge, openedMs),
      },
      { id: 'node' },
    );
  }

  /** Serves the channel of an edge. */
  serve(received: AsyncIterable<unknown>, edge: Principal): AsyncIterable<HubMessage> {
    const { clock, access } = this.#host.parts;
    const { publish } = access.rightsOf(edge.name);
    const messages = new PushQueue<HubMessage>(() => this.#close(mirror));
    const parts = { edge, publish, openedMs: clock.wallMs(), partial: false, clockLagMs: undefined, messages };
    const mirror: Mirror = { ...parts, alarms: new Map(), responses: new Map() };
    this.#mirrors.set(edge.name, mirror);
    messages.push({ kind: 'start', publish });
    void outsideCalls(() => this.#supersedeOthers(mirror));
    const receiveAll = async (): Promise<void> => {
      for await (const message of received) this.#receive(mirror, message);
    };
    void receiveAll()
      .catch((error: unknown) => messages.fail(ClusterError.from(error, 'link-lost')))
      .finally(() => this.#close(mirror));
    return messages;
  }

  /** The alarms that another node has of the edge would be listed again when this node stops. Never rejects. */
  async #supersedeOthers({ edge: { name: edge }, openedMs }: Mirror): Promise<void> {
    const { clusterParts, parts } = this.#host;
    const onError = (error: unknown): void => parts.logger.debug('a node keeps old alarms of an edge', { edge, error });
    try {
      const options = { timeoutMs: edgeTimeoutMs };
      const responses = await clusterParts.rpc.callAll(edgeAlarmsContract, 'supersede', { edge, openedMs }, options);
      for (const response of responses) if (response.kind === 'error') onError(response.error);
    } catch (error) {
      onError(error);
    }
  }

  #dropOlder(edge: string, openedMs: number): void {
    const mirror = this.#mirrors.get(edge);
    if (mirror === undefined || mirror.openedMs >= openedMs) return;
    this.#close(mirror);
    this.#mirrors.delete(edge);
  }

  #close(mirror: Mirror): void {
    mirror.messages?.end();
    mirror.messages = undefined;
    const error = new ClusterError('link-lost', `edge ${mirror.edge.name} lost its hub during the request`);
    for (const response of mirror.responses.values()) response.reject(error);
  }

  #receive(mirror: Mirror, message: unknown): void {
    const [kind, id] = [readField(message, 'kind'), readField(message, 'id')];
    const response = typeof id === 'number' ? mirror.responses.get(id) : undefined;
    if (kind === 'result') {
      response?.resolve(readField(message, 'value'));
      return;
    }
    if (kind === 'error') {
      const [code, text] = [String(readField(message, 'code')), String(readField(message, 'text')).slice(0, 500)];
      response?.reject(new ClusterError(isErrorCode(code) ? code : 'remote', withoutCode(text)));
      return;
    }
    if (kind === 'alarms') this.#update(mirror, message);
  }

  #update(mirror: Mirror, message: unknown): void {
    const [changed, ended] = [readField(message, 'changed'), readField(message, 'ended')];
    if (!Array.isArray(changed) || !Array.isArray(ended)) return;
    mirror.partial = readField(message, 'partial') === true;
    const lagMs = this.#host.parts.clock.wallMs() - Number(readField(message, 'nowMs'));
    mirror.clockLagMs = Number.isFinite(lagMs) ? lagMs : 0;
    for (const one of ended.slice(0, 2 * edgeAlarmsMax)) {
      if (Array.isArray(one)) mirror.alarms.delete(placeOf({ rule: String(one[0]), key: String(one[1]) }));
    }
    for (const one of changed.slice(0, edgeAlarmsMax)) this.#store(mirror, one);
    // The hub must list alarms even if it has no rule of its own.
    serveAlarms(this.#host);
    if (mirror.alarms.size > 0) this.#syncTimer.set(this.#host.parts.clock.now() + syncIntervalMs);
    for (const { queue } of receiversOf(this.#host).findReceivers(undefined).values()) {
      outsideCalls(() => queue.reportEdgeChange(mirror.edge.name)).catch((error: unknown) =>
        this.#host.parts.logger.debug('a receiver finds the alarms of an edge later', { error }),
      );
    }
  }

  #store(mirror: Mirror, input: unknown): Alarm | undefined {
    const alarm = readEdgeAlarm(input, mirror.edge, mirror.publish);
    if (alarm === undefined) return undefined;
    const { alarms } = mirror;
    if (!alarm.active) alarms.delete(placeOf(alarm));
    else if (alarms.size < edgeAlarmsMax || alarms.has(placeOf(alarm))) alarms.set(placeOf(alarm), alarm);
    else mirror.partial = true;
    return alarm;
  }

  #list({ rule, edge: only }: EdgeAlarmQuery): readonly EdgeAlarmList[] {
    const { accounts } = this.#host.parts.access;
    for (const edge of this.#mirrors.keys()) if (!accounts.has(edge)) this.#mirrors.delete(edge);
    const selected = [...this.#mirrors].filter(([edge]) => edge === (only ?? edge));
    return selected.map(([edge, { openedMs, alarms, partial, clockLagMs }]) => ({
      edge,
      openedMs,
      alarms: [...alarms.values()].filter((alarm) => alarm.rule === (rule ?? alarm.rule)),
      partial,
      clockLagMs,
    }));
  }

  async #relay(edge: string, request: EdgeRequest): Promise<Alarm | Announced | null> {
    const mirror = this.#mirrors.get(edge);
    if (mirror?.messages === undefined) return null;
    const [id, response] = [(this.#lastRequestId += 1), new Pending<unknown>()];
    mirror.responses.set(id, response);
    mirror.messages.push({ ...request, id });
    try {
      const result = await within(this.#host.parts.clock, edgeTimeoutMs, response.promise, `edge ${edge} is silent`);
      if (request.kind === 'announced') return result === 'active' ? result : result === true;
      const alarm = this.#store(mirror, result);
      if (alarm === undefined) throw new ClusterError('protocol', `edge ${edge} has responded with no valid alarm`);
      return alarm;
    } finally {
      mirror.responses.delete(id);
    }
  }

  /** Acknowledges each alarm whose twin on the other side is acknowledged, as after a cut. Never rejects. */
  async #sync(): Promise<void> {
    const { clock, logger } = this.#host.parts;
    const connected = [...this.#mirrors.values()].filter(({ messages }) => messages !== undefined);
    const alarms = connected.flatMap((mirror) => Array.from(mirror.alarms.values()));
    if (alarms.length === 0) return;
    const onError = (error: unknown): void => logger.debug('an acknowledgement is copied later', { error });
    try {
      const { twins } = await findTwins(activeAlarms(this.#host), alarms);
      await Promise.all(Array.from(twins, ([atEdge, own]) => this.#syncTwins(atEdge, own).catch(onError)));
    } catch (error) {
      onError(error);
    }
    this.#syncTimer.set(clock.now() + syncIntervalMs);
  }

  async #syncTwins(atEdge: Alarm, own: Alarm): Promise<void> {
    // While a backlog is on its way, the hub can still have the alarm of an earlier episode.
    if (atEdge.seen === own.seen || Math.abs(atEdge.raisedMs - own.raisedMs) > skewMsMax) return;
    const { rule, key, edge = '', device = '' } = atEdge;
    if (own.seen) {
      const command = { wish: 'acknowledge', rule, key, id: toIdAtEdge(atEdge), by: own.by, note: own.note } as const;
      await this.#relay(edge, { kind: 'change', command });
      return;
    }
    // Only an edge that may report for a device can end the reminders about it.
    const principal = this.#mirrors.get(edge)?.edge;
    const { product, id } = nameToRef(device);
    const topic = reportTopic({ product, id: id.slice(principal?.scope.prefix?.length ?? 0) });
    if (principal?.allows('edge-publish', topic) !== true) return;
    const by = `${atEdge.by ?? 'somebody'} at ${edge}`.slice(-256);
    await activeAlarms(this.#host).acknowledge({ rule, key, id: own.id, by, note: atEdge.note });
  }
}
