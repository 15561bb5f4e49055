import { must } from '../../base/assert.ts';
import type { RuleMessage } from './api.ts';
import { findKey } from './event-evaluator.ts';
import { findTopicDevice } from './attributes/attribute-names.ts';
import { partOf } from './outdated-messages.ts';
import { findQuota, ruleHostOf, partsToKeyedDeps, type RuleParts } from './rule-parts.ts';
import type { CompiledRule } from './rule-reader.ts';
import { stateKeyOf } from './state/alarm-topic.ts';
import { KeyedRule, type KeyedRuleDeps } from './state/keyed-rule.ts';
import { isAlarm, noteAlarm } from './state/note-alarm.ts';
import { PresentState } from './state/present-state.ts';
import { createFinders } from './state/removed-devices.ts';
import type { PresentEvent, RuleCluster } from './state/rule-host.ts';
import { findDelay } from './steps/alarm-messages.ts';
import { LiveTotal } from './totals/live-total.ts';

/**
 * The part of `RunningRule` that handles a rule with state, such as alarms or windows. It connects that state with the
 * current version of the rule.
 *
 * State is kept per key, which is the result of the rule's `each`, such as a device id. `keyed` routes each event to
 * the node that owns its key, and changes the state there. No action runs for the event itself. A change can produce an
 * output, such as a raised alarm, which is passed to `#runOutput` on the owner once its write is confirmed.
 *
 * Two feeds update the state besides the rule's events: `PresentState` reads what devices reported before the version
 * started, and `LiveTotal` generates the events of a rule with `total`.
 *
 * Placement, which assigns keys to nodes, stores the state under a name, the rule's `role`. One processor serves
 * successive versions for as long as that name is unchanged.
 */
export class StatefulProcessor {
  readonly kind = 'stateful';
  readonly keyed: KeyedRule;
  readonly #parts: RuleParts;
  #backfill: PresentState | undefined;
  #total: LiveTotal | undefined;
  /** Resolves when the stored values of `latest` joins have been fetched. */
  #latestFetched: Promise<unknown> | undefined;

  /**
   * Registers the rule's state with placement. It takes over the feeds of the processor that it replaces, so that a
   * total does not have to read all devices again.
   */
  constructor(parts: RuleParts, rule: CompiledRule, cluster: RuleCluster | undefined, replaced?: StatefulProcessor) {
    this.#parts = parts;
    this.keyed = this.#joinPlacement(rule, cluster);
    if (replaced !== undefined) [this.#backfill, this.#total] = [replaced.#backfill, replaced.#total];
  }

  /**
   * Fetches the stored values of the topics that the rule looks up with `latest`, from the nodes that own them. One of
   * those may be this node, which responds synchronously with the current version, so the new version MUST already be
   * installed.
   */
  fetchLatest(): void {
    if (this.#parts.version().joins?.latest !== undefined) this.#latestFetched = this.keyed.fetchLatest();
  }

  /**
   * Call it after each version has subscribed, so that nothing is missed between the feeds' initial read and the first
   * event.
   */
  restartFeeds(): void {
    this.#restartBackfill();
    this.#restartTotal();
  }

  stopFeeds(): void {
    this.#backfill?.stop();
    this.#total?.stop();
  }

  #joinPlacement({ plan, role }: CompiledRule, cluster: RuleCluster | undefined): KeyedRule {
    const { durability, alarmEnds, version, attributes } = this.#parts;
    const host = ruleHostOf(this.#parts);
    const { name, strict = 'default' } = must(role, 'the role of a rule with state');
    const sink = durability.kind === 'standalone' ? undefined : durability.sink;
    // Slots can be loaded before the constructor of `KeyedRule` has returned.
    const joined: { keyed?: KeyedRule } = {};
    const isStrict = (): boolean => joined.keyed?.isStrict ?? strict !== false;
    const keyedDeps: KeyedRuleDeps = {
      ...partsToKeyedDeps(this.#parts, cluster),
      ...createFinders(plan.name, cluster, () => version().removed),
      joins: () => must(version().joins, 'the joins of a rule with state'),
      findModel: host.findModel,
      openUptime: host.openUptime,
      readReports: host.readReports && ((topic) => this.#readReports(topic)),
      isOfKey: (event, key) => findKey(version().rule, event) === key,
      // The backlog has the reports that were stored for the rule while it was stuck, and timers are frozen until it is
      // empty. While the registry is unavailable, `sink.hasBacklog` is undefined. A strict rule, which prefers
      // correctness to availability, then assumes that there is a backlog, and any other rule assumes that there is
      // none.
      hasBacklog: () => sink !== undefined && (sink.hasBacklog ?? (isStrict() && version().rule.from.length > 0)),
      overflow: sink,
      findBacklogTimeMs: (id) => sink?.findTimeMs(id),
      hasEventsAwaitingAttributes: () => attributes()?.holdsTaken === true,
      addAttributes: (forwarded) =>
        attributes() === undefined ? forwarded.event : attributes()?.addToForwardedEvent(forwarded, this.keyed),
      isHeld: alarmEnds.isRunning,
      run: (output) => this.#runOutput(output),
    };
    joined.keyed = new KeyedRule(keyedDeps, plan, { name, strict, onDataNodes: 'joined' });
    return joined.keyed;
  }

  /**
   * Runs the actions for an output. An alarm change also goes to the history and to the receivers (mail, webhook or
   * chat). A `notify` step can delay its message, which then comes through here a second time, and skips both.
   * So do commands that have waited for the backlog of an edge.
   */
  #runOutput(message: RuleMessage): Promise<void> | undefined {
    const { rule, removed: deviceKeys } = this.#parts.version();
    const alarm = rule.plan.alarm !== undefined && isAlarm(message.output) ? message.output : undefined;
    const isDelayed = findDelay(message) !== undefined;
    const isNew = !isDelayed && partOf(message) !== 'commands';
    // A version without an alarm drops the delayed messages of an earlier version.
    if (alarm === undefined) return isDelayed ? undefined : this.#runActions(message);
    const { history } = ruleHostOf(this.#parts);
    if (history !== undefined && isNew) noteAlarm(history, deviceKeys, alarm, message);
    if (alarm.muted !== undefined) return undefined;
    // The output stays in the outbox until the receivers have the change.
    const announced = isNew ? this.#parts.messages.announce([alarm]) : undefined;
    const running = this.#runActions(message);
    return announced === undefined ? running : announced.then(() => running);
  }

  #runActions(message: RuleMessage): Promise<void> | undefined {
    const { runActions, removed: deviceKeys } = this.#parts.version();
    const attributes = this.#parts.attributes();
    if (attributes === undefined) return runActions(message);
    return attributes.runOutput(message, runActions, () =>
      deviceKeys.findClusterDeviceName({ key: stateKeyOf(message) }),
    );
  }

  async #readReports(topic: string): Promise<readonly PresentEvent[] | undefined> {
    const { name } = this.#parts.version().rule;
    const device = findTopicDevice(name, topic);
    try {
      return device === undefined ? [] : await ruleHostOf(this.#parts).readReports?.(device);
    } catch (error) {
      this.#parts.deps.logger.debug('a rule judges a report without the latest values', { rule: name, device, error });
      return undefined;
    }
  }

  #restartBackfill(): void {
    const { deps, monitor, version, attributes } = this.#parts;
    const { clock, logger, host } = deps;
    const { rule, joins } = version();
    this.#backfill?.stop();
    if (host?.eachPresent === undefined) return;
    const { alarm, isOfDevices } = rule.plan;
    const uptime = alarm !== undefined && isOfDevices ? host.openUptime?.() : undefined;
    // Cluster downtime must not count toward `for` or `silent`, so the uptime has to survive a restart.
    if ((alarm?.forMs ?? alarm?.silentMs) !== undefined) uptime?.persist();
    const { eachPresent, listEdgesCatchingUp, readReports } = host;
    const sources = { eachPresent, listEdgesCatchingUp, readReports, uptime, attributes: attributes() };
    this.#backfill = new PresentState(
      { ...sources, keyed: this.keyed, rule, monitor, clock, logger, latest: joins?.latest },
      this.#latestFetched,
    );
  }

  #restartTotal(): void {
    const { deps, monitor, version } = this.#parts;
    const { rule } = version();
    const next = rule.total && { rule, total: rule.total, keyed: this.keyed };
    if (next !== undefined && this.#total?.tryUpdate(next) === true) return;
    this.#total?.stop();
    const { devices, heapLimitBytes } = ruleHostOf(this.#parts);
    const parts = { ...deps, monitor, account: findQuota(this.#parts)?.keys, heapLimitBytes };
    this.#total = next && new LiveTotal({ ...parts, devices: must(devices, 'a host that knows devices') }, next);
  }
}
