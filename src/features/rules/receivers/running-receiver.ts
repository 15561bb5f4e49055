import { alarmToDevice } from '../../../cluster/access/alarm-device.ts';
import { outsideCalls } from '../../../cluster/rpc/call-scope.ts';
import { CancelSource, type CancelToken } from '../../../base/cancel.ts';
import { ClusterError, withoutCode } from '../../../base/errors.ts';
import { hashText } from '../../../base/hash.ts';
import { findTenant, toOwnName } from '../../../base/tenant-names.ts';
import { Alarm as Timer } from '../../../base/time/alarm.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import { healthOf } from '../../../host/node-health.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { CounterMetrics } from '../../../io/metrics/counter-metrics.ts';
import { hasDirectory, readCompleteInfo } from '../../devices/api/device-attributes.ts';
import { findDisplayName } from '../../devices/api/display-name.ts';
import { findLabel, findName } from '../../devices/api/device-names.ts';
import type { Alarm } from '../api/rule-state.ts';
import { actionServicesOf } from '../cluster/action-services.ts';
import { ruleMetrics } from '../cluster/rule-metrics.ts';
import { toTenantServices } from '../cluster/tenant-rules.ts';
import { checkAnnouncedAtEdge } from '../edges/announced-at-edge.ts';
import { chatBytesMax } from '../steps/notify-steps.ts';
import { readDeferred, readRetryAfterMs } from '../steps/retry-after.ts';
import { compareAlarms } from './compare-alarms.ts';
import { compareEdgeAlarms } from './compare-edge-alarms.ts';
import { alarmsToText, alarmsToTitle, truncateUtf8 } from './alarm-text.ts';
import { type Batch, keyOf, type SendResult, sortByUrgency } from './machine/message-queue.ts';
import type { ReceiverSettings } from './receiver-settings.ts';
import { bytesMaxOf, type Notice, sendNotice } from './send-notice.ts';
import { type Route, StoredQueue, type StoredQueueDeps } from './stored-queue.ts';

type Labels = Readonly<Record<string, string>>;

/**
 * Delay before the first reconciliation with the list of alarms, so that rules that start together with the receiver
 * are running.
 */
const firstReconcileMs = 10_000;
const reconcileIntervalMs = 300_000;
/** Interval of the reconciliation while an edge announces a recent change in place of this receiver. */
const edgeRecheckMs = 30_000;
/** Delay before the alarms of an edge are compared, in which the hub's rule of the same name raises its own. */
const edgeCompareMs = 1000;
const labelsTimeoutMs = 3000;
/**
 * Maximum number of display names that are looked up per message. Further alarms show only `product/id`, so that an
 * alarm storm does not overload the directory.
 */
const displayNamesMax = 50;
const droppedLogLine = 'mail for deferred addresses is given up';

/**
 * One receiver on this node. A receiver is a resource that sends alarms to a mailbox, a webhook or a chat. Rules put
 * their alarm changes into its `queue`, which stores and batches them. This class selects the alarms that match the
 * receiver's `routes`, formats and sends each batch, and regularly reconciles the queue with the active alarms. The
 * instance survives updates of the settings.
 */
export class RunningReceiver {
  readonly queue: StoredQueue;
  settings: ReceiverSettings;
  readonly #host: FeatureHost;
  readonly #name: string;
  readonly #reconcileTimer: Timer;
  readonly #edgeTimer: Timer;
  /** The edges whose alarms must be compared with the queue. `undefined` stands for all. */
  readonly #changedEdges = new Set<string | undefined>();
  #isComparingEdges = false;
  readonly #metrics: CounterMetrics;

  constructor(
    host: FeatureHost,
    settings: ReceiverSettings,
    parts: Pick<StoredQueueDeps, 'name' | 'codec' | 'placement' | 'isSuspended'>,
  ) {
    const { clock, logger } = host.parts;
    [this.#host, this.#name, this.settings] = [host, parts.name, settings];
    this.#reconcileTimer = new Timer(clock, () => this.#reconcile(parts.isSuspended()));
    this.#edgeTimer = new Timer(clock, () => void outsideCalls(() => this.#compareEdges()));
    this.queue = new StoredQueue({
      ...parts,
      kind: 'receiver',
      clock,
      logger,
      concerns: healthOf(host),
      send: (batch, cancel) => this.#sendBatch(batch, cancel),
      // How many chat-sized batches of `notify` texts fit into one message of this receiver.
      findStepSharesMax: () => bytesMaxOf(this.settings.type) / chatBytesMax,
      onMessagesDropped: ({ length }) => logger.warn(droppedLogLine, { receiver: parts.name, count: length }),
      routing: {
        route: (alarm, isPresent, tracked) => this.#route(alarm, isPresent, tracked),
        edgeChanged: (edge) => this.#onEdgeChanged(edge),
        waitMs: () => this.waitMs(),
        loaded: () => this.#reconcileTimer.set(clock.now() + firstReconcileMs),
      },
    });
    this.#metrics = new CounterMetrics(host.parts, () => [
      ruleMetrics.receiverFailures.reading(this.queue.failures, { receiver: parts.name }),
    ]);
  }

  waitMs(): number {
    return this.settings.groupWaitMs;
  }

  update(settings: ReceiverSettings): void {
    this.settings = settings;
    this.queue.retryNow();
    this.#reconcileTimer.set(this.#host.parts.clock.now() + firstReconcileMs);
  }

  /** Sends a test message immediately, bypassing the queue. */
  test(): Promise<void> {
    const receiver = toOwnName(this.#name);
    const title = `This is a test of the receiver ${receiver}. There is no alarm.`;
    const id = hashId(actionServicesOf(this.#host).createId());
    return this.#send({ id, receiver, title, alarms: [], toText: () => title }, new CancelSource());
  }

  stop(isDeleted: boolean): Promise<void> {
    this.#reconcileTimer.stop();
    this.#edgeTimer.stop();
    this.#metrics.stop();
    return this.queue.stop(isDeleted);
  }

  #reconcile(isSuspended: boolean): void {
    const { clock, logger } = this.#host.parts;
    this.#reconcileTimer.set(clock.now() + reconcileIntervalMs);
    if (isSuspended) return;
    if (findTenant(this.#name) === undefined) this.#onEdgeChanged(undefined);
    outsideCalls(() => compareAlarms(this.#host, this.queue, this.#name)).catch((error: unknown) =>
      logger.debug('a receiver has not compared its alarms, and retries later', { receiver: this.#name, error }),
    );
  }

  #onEdgeChanged(edge: string | undefined): void {
    this.#changedEdges.add(edge);
    this.#edgeTimer.set(this.#host.parts.clock.now() + edgeCompareMs);
  }

  /** Compares the edges that have changed. Only one round runs at a time, so that no old list wins. Never rejects. */
  async #compareEdges(): Promise<void> {
    const { clock, logger } = this.#host.parts;
    if (this.#isComparingEdges) {
      this.#edgeTimer.set(clock.now() + edgeCompareMs);
      return;
    }
    const edges = this.#changedEdges.has(undefined) ? [undefined] : [...this.#changedEdges];
    this.#changedEdges.clear();
    this.#isComparingEdges = true;
    const onError = (error: unknown): void => {
      logger.debug('a receiver has not compared the alarms of an edge, and retries later', {
        receiver: this.#name,
        error,
      });
      this.#reconcileTimer.set(clock.now() + edgeRecheckMs);
    };
    await Promise.all(edges.map((edge) => compareEdgeAlarms(this.#host, this.queue, this.#name, edge).catch(onError)));
    this.#isComparingEdges = false;
  }

  async #route(alarm: Alarm, isPresent: boolean, tracked: Alarm | undefined): Promise<Route> {
    if (tracked === undefined && !(await this.#matchesRoutes(alarm))) return 'omit';
    if (tracked !== undefined && (alarm.active || alarm.edge !== undefined)) return 'send';
    const announced =
      (await checkAnnouncedAtEdge(this.#host, alarm, { receiver: this.#name, line: '', isPresent })) ?? false;
    if (announced === false) return 'send';
    // The edge may only have queued its message. If it then fails to send it, the reconciliation finds that out. It
    // also finds an alarm that has ended on only one side.
    const { clock } = this.#host.parts;
    const isRecent = !isPresent || clock.wallMs() - alarm.atMs < reconcileIntervalMs;
    if (isRecent) this.#reconcileTimer.set(clock.now() + edgeRecheckMs);
    return announced === 'active' ? 'postpone' : 'omit';
  }

  async #matchesRoutes(alarm: Alarm): Promise<boolean> {
    const routes = this.settings.routes?.filter(
      ({ severity, rule }) =>
        severity?.includes(alarm.severity) !== false && rule?.includes(toOwnName(alarm.rule)) !== false,
    );
    if (routes === undefined || routes.some(({ labels }) => labels === undefined)) return true;
    if (routes.length === 0) return false;
    const deviceLabels = await this.#readLabels(alarm);
    const matches = (labels: Labels): boolean =>
      Object.entries(labels).every(([name, text]) => findLabel(deviceLabels ?? {}, name) === text);
    return deviceLabels === undefined || routes.some(({ labels = {} }) => matches(labels));
  }

  /**
   * Reads the labels of an alarm's device. Returns `undefined` if the directory does not respond. Label conditions then
   * match, because an extra notification is better than a missed one.
   */
  async #readLabels(alarm: Alarm): Promise<Labels | undefined> {
    const host = this.#host;
    const device = findName(alarmToDevice(alarm));
    if (device === undefined || !hasDirectory(host)) return {};
    const lookup = Promise.allSettled([outsideCalls(() => readCompleteInfo(host, device))]);
    if (!(await endsInTime(host.parts.clock, labelsTimeoutMs, lookup))) return undefined;
    const [result] = await lookup;
    return result.status === 'fulfilled' ? (result.value.labels ?? {}) : undefined;
  }

  async #sendBatch(batch: Batch, cancel: CancelToken): Promise<SendResult> {
    const pauseMs = this.settings.groupIntervalMs;
    try {
      const mostUrgent = sortByUrgency(batch.messages)
        .flatMap(({ alarm }) => alarm ?? [])
        .slice(0, displayNamesMax);
      const labels = await Promise.all(
        mostUrgent.map(async (alarm) => [alarm.id, await this.#readLabels(alarm)] as const),
      );
      await this.#send(toNotice(toOwnName(this.#name), batch, new Map(labels)), cancel);
      return { kind: 'sent', pauseMs };
    } catch (thrown) {
      const { code, message, ran } = ClusterError.from(thrown, 'unavailable');
      const error = withoutCode(message);
      // The mail has reached its other recipients, who must not get it again with each retry.
      if (code === 'rejected' && ran === true) return { kind: 'sent', pauseMs, error, deferred: readDeferred(thrown) };
      // A message with `to` is a retry for mail addresses that the server had deferred. A rejection of those is final.
      if (code === 'rejected' && batch.messages[0]?.to !== undefined) return this.#refuse(error);
      // Even a rejection is retried, because somebody may correct the receiver.
      return { kind: code === 'too-large' ? code : 'failed', error, retryAfterMs: readRetryAfterMs(thrown) };
    }
  }

  #refuse(error: string): SendResult {
    this.#host.parts.logger.warn(droppedLogLine, { receiver: this.#name, error });
    return { kind: 'refused', error };
  }

  #send(notice: Notice, cancel: CancelToken): Promise<void> {
    const { parts, environment } = this.#host;
    const [tenant, all] = [findTenant(this.#name), actionServicesOf(this.#host)];
    const services = tenant === undefined ? all : toTenantServices(all, tenant, parts.access);
    return sendNotice(this.settings, notice, { services, secrets: environment.secrets, clock: parts.clock, cancel });
  }
}

/** Converts a batch to a notice. A batch contains either alarm changes or messages of `notify` steps, never both. */
function toNotice(receiver: string, { messages }: Batch, labels: ReadonlyMap<string, Labels | undefined>): Notice {
  const id = hashId(messages.map((message) => `${keyOf(message)} ${message.atMs}`).join());
  const alarms = messages.flatMap(({ alarm }) => (alarm ? { ...alarm, rule: toOwnName(alarm.rule) } : []));
  const to = messages[0]?.to;
  const stepMessages = sortByUrgency(messages).flatMap(({ content }) => content?.text ?? []);
  if (stepMessages.length === 0) {
    const earlierCounts = new Map(messages.map(({ alarm, earlierCount }) => [alarm?.id, earlierCount]));
    const named = alarms.map((alarm) => ({
      ...alarm,
      earlierCount: earlierCounts.get(alarm.id),
      displayName: findDisplayName(labels.get(alarm.id)),
      site: findLabel(labels.get(alarm.id) ?? {}, 'site'),
    }));
    return {
      id,
      receiver,
      to,
      alarms,
      title: alarmsToTitle(named),
      toText: (bytesMax) => alarmsToText(named, bytesMax),
    };
  }
  const text = stepMessages.join('\n');
  const title = truncateUtf8(text.replaceAll(/\s+/g, ' ').trim(), 200);
  return { id, receiver, to, alarms, title, toText: (bytesMax) => truncateUtf8(text, bytesMax) };
}

function hashId(text: string): string {
  return [1, 2, 3].map((seed) => (hashText(text, seed) >>> 0).toString(16).padStart(8, '0')).join('');
}
