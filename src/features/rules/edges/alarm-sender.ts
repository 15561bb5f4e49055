import { PushQueue } from '../../../base/collections/push-queue.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { toHeapBytes } from '../../../base/heap-bytes.ts';
import { toJson } from '../../../base/plain-json.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { sleep } from '../../../base/time/waiting.ts';
import { matchesPattern, topicToSegments } from '../../../base/topic.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { eachPage } from '../../../host/operations/paging.ts';
import { placementOf } from '../../../state/placement/feature.ts';
import type { Alarm, AlarmDelivery } from '../api/rule-state.ts';
import { activeAlarms, readAlarmCommand } from '../cluster/cluster-alarms.ts';
import { peersContract } from '../cluster/peers-contract.ts';
import { addDeliveries } from '../receivers/add-deliveries.ts';
import { placeOf } from '../receivers/machine/alarm-place.ts';
import { anyAlarmId } from '../receivers/machine/message-queue.ts';
import { queueToRole } from '../receivers/stored-queue.ts';
import { alarmTopic } from '../state/alarm-topic.ts';
import type {
  Announced,
  AnnouncementQuery,
  EdgeMessage,
  EdgeRequest,
  HubMessage,
} from '../../edge/api/alarm-channel.ts';
import { covers } from './covers.ts';
import { edgeAlarmBytesMax, edgeAlarmsMax } from './edge-alarms-contract.ts';

const pollIntervalMs = 2000;
/** An alarm of which only the current values and peaks change is sent at most once in this time. */
const trendIntervalMs = 30_000;
/** How long the edge waits for its own message about an alarm. A `notify` step records it only after it was sent. */
const announcementWaitMs = 3000;
const announcementPollMs = 500;
/** An edge that has no rule after this time sends an empty list. Until then, its rules may still be starting. */
const rulesWaitMs = 60_000;

/**
 * The edge's end of the alarm channel, for one connection to its hub. It sends the active alarms and their changes, and
 * responds to the hub's requests.
 *
 * It polls the list of alarms. Events would not do: a rule with `to` publishes elsewhere, a muted alarm publishes
 * nothing, and neither does the delivery of a message.
 */
export class AlarmSender {
  readonly #node: HostNode;
  readonly #messages = new PushQueue<EdgeMessage>();
  /** The alarms that the hub has, by `placeOf`. */
  readonly #sent = new Map<string, { readonly alarm: Alarm; readonly sentMs: number }>();
  /** Whether the last list was partial. It is `undefined` until one was sent. */
  #wasPartial: boolean | undefined;
  #isEnded = false;

  constructor(node: HostNode) {
    this.#node = node;
  }

  /** Resolves when the channel has ended. */
  async run(open: (messages: AsyncIterable<EdgeMessage>) => AsyncIterable<HubMessage>): Promise<void> {
    try {
      for await (const message of open(this.#messages)) {
        if (message.kind === 'start') void outsideCalls(() => this.#poll(message.publish));
        else void this.#respond(message);
      }
    } finally {
      this.#isEnded = true;
      this.#messages.end();
    }
  }

  async #poll(publish: readonly string[]): Promise<void> {
    const { clock, logger } = this.#node.parts;
    const emptyListMs = clock.now() + rulesWaitMs;
    const mayPublish = ({ rule, key }: Alarm): boolean => {
      const segments = topicToSegments(alarmTopic(rule, key));
      return findTenant(rule) === undefined && publish.some((pattern) => matchesPattern(pattern, segments));
    };
    while (!this.#isEnded && publish.length > 0) {
      try {
        const hasRules = this.#node.rpc.instances(peersContract).length > 0;
        const hasList = hasRules || (this.#wasPartial === undefined && clock.now() >= emptyListMs);
        // On a slow line, changes are not queued but combined in a later message.
        if (hasList && this.#messages.size === 0) await this.#sendChanges(mayPublish);
      } catch (error) {
        logger.debug('the alarms of this edge were not read for its hub; the next poll retries', { error });
      }
      await sleep(clock, pollIntervalMs);
    }
  }

  async #sendChanges(mayPublish: (alarm: Alarm) => boolean): Promise<void> {
    const { list } = activeAlarms(this.#node);
    const found: Alarm[] = [];
    let [isIncomplete, isMoving] = [false, false];
    for await (const page of eachPage((after) => list({ after, limit: edgeAlarmsMax }))) {
      found.push(...page.alarms.filter(mayPublish));
      isIncomplete ||= page.partial;
      isMoving ||= page.moving === true;
      if (found.length > edgeAlarmsMax) break;
    }
    const listed = (await this.#addDeliveries(found.slice(0, edgeAlarmsMax))).map(limitSize);
    const places = new Set(listed.map(placeOf));
    // While keys move between nodes, an alarm that the list does not have may still be active.
    const ended = [...this.#sent].filter(([place]) => !isMoving && !places.has(place));
    for (const [place] of ended) this.#sent.delete(place);
    const { clock } = this.#node.parts;
    const nowMs = clock.now();
    const changed = listed.filter((alarm) => this.#isDue(alarm, nowMs));
    for (const alarm of changed) this.#sent.set(placeOf(alarm), { alarm, sentMs: nowMs });
    const partial = isIncomplete || found.length > edgeAlarmsMax;
    if (changed.length + ended.length === 0 && partial === this.#wasPartial) return;
    this.#wasPartial = partial;
    const endedKeys = ended.map(([, { alarm }]) => [alarm.rule, alarm.key] as const);
    this.#messages.push({ kind: 'alarms', changed, ended: endedKeys, partial, nowMs: clock.wallMs() });
  }

  #isDue(alarm: Alarm, nowMs: number): boolean {
    const sent = this.#sent.get(placeOf(alarm));
    if (sent === undefined) return true;
    if (nowMs - sent.sentMs >= trendIntervalMs) return toJson(alarm) !== toJson(sent.alarm);
    // Only the trend changes the readings of an alarm without changing another field too.
    return toJson({ ...alarm, readings: [] }) !== toJson({ ...sent.alarm, readings: [] });
  }

  async #addDeliveries(alarms: readonly Alarm[], line?: string): Promise<readonly Alarm[]> {
    if (alarms.length === 0) return alarms;
    const page = { alarms, total: alarms.length, partial: false };
    return (await addDeliveries(this.#node, await placementOf(this.#node), page, line)).alarms;
  }

  async #respond({ id, ...request }: EdgeRequest & { readonly id: number }): Promise<void> {
    try {
      this.#messages.push({ kind: 'result', id, value: await outsideCalls(() => this.#execute(request)) });
    } catch (error) {
      const { code, message } = ClusterError.from(error, 'internal');
      this.#messages.push({ kind: 'error', id, code, text: message });
    }
  }

  async #execute(request: EdgeRequest): Promise<Alarm | Announced> {
    if (request.kind === 'announced') return this.#isAnnounced(request.query);
    const { wish: action, ...alarmRequest } = readAlarmCommand(readField(request.command, 'wish'), request.command);
    return limitSize(await activeAlarms(this.#node)[action](alarmRequest));
  }

  /** Whether the same receiver or step has announced the same change here. A receiver may also be about to. */
  async #isAnnounced(query: AnnouncementQuery): Promise<Announced> {
    const { rule, key, change, receiver, ageMs } = query;
    const { bus, parts } = this.#node;
    const [changedMs, untilMs] = [parts.clock.wallMs() - ageMs, parts.clock.now() + announcementWaitMs];
    const { responders } = bus.explain(`${alarmTopic(rule, key)}/acknowledge`);
    if (!responders.some(({ groups }) => groups.includes(`alarm/${rule}`))) return false;
    for (;;) {
      const deliveries = await this.#readDeliveries(query);
      if (deliveries?.some((delivery) => covers(delivery, query, changedMs)) === true) return true;
      // A receiver of the hub can announce the end later. A step cannot, so it needs the edge's step to do that.
      const mayWait =
        receiver !== undefined || deliveries?.some((one) => one.state === 'sent' && one.change !== 'cleared') === true;
      // `#sent` is up to one poll old, so an alarm counts as lasting only at the end of the wait.
      const isLasting = change === 'cleared' && mayWait && this.#sent.has(placeOf(query));
      if (parts.clock.now() >= untilMs || (deliveries === undefined && !isLasting)) return isLasting && 'active';
      await sleep(parts.clock, announcementPollMs);
    }
  }

  /** Returns the newest messages about a key, or `undefined` if this edge has no such receiver or `notify` step. */
  async #readDeliveries({
    rule,
    key,
    receiver,
    line,
  }: AnnouncementQuery): Promise<readonly AlarmDelivery[] | undefined> {
    const role = receiver === undefined ? queueToRole('rule', rule) : queueToRole('receiver', receiver);
    if ((await placementOf(this.#node)).explain(role, '').owner === undefined) return undefined;
    const state = { change: 'raised', severity: 'info', active: true, seen: false, value: null } as const;
    const [alarm] = await this.#addDeliveries([{ id: anyAlarmId, rule, key, raisedMs: 0, atMs: 0, ...state }], line);
    return alarm?.deliveries ?? [];
  }
}

function limitSize(alarm: Alarm): Alarm {
  // Half of the limit leaves room for a hub that measures the decoded alarm differently.
  return toHeapBytes(alarm) > edgeAlarmBytesMax / 2 ? { ...alarm, value: null } : alarm;
}
