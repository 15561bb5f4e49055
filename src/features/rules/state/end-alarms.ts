/**
 * Ends the active alarms of a rule that was deleted, or changed so that its state is discarded. A rule keeps one alarm
 * per *key*, such as a device. Each key is stored as an encoded *record*, and a node owns keys in groups called
 * *slots*.
 */
import { countSteps, finishWithPauses, type Sliced } from '../../../base/time/slices.ts';
import { nextTurn } from '../../../base/time/waiting.ts';
import type { Alarm } from '../api/rule-state.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { RuleRunnerDeps } from '../runner-options.ts';
import { alarmTopic } from './alarm-topic.ts';
import type { KeyedRule } from './keyed-rule.ts';
import { noteAlarm } from './note-alarm.ts';
import type { RemovedDevices } from './removed-devices.ts';

/**
 * The work is split into slices, one per turn of the event loop, and is measured in bytes of records. These are the
 * size of a slice, which takes up to about 10 ms, and the fixed costs of ending an alarm and of snapshotting a key.
 */
const [bytesPerSlice, alarmCostBytes, snapshotCostBytes] = [262_144, 1024, 128];

/**
 * Publishes `cleared` for the active alarms of a changed or deleted rule, so that displays drop them. The actions of
 * the rule do not run for that change, because the problem that raised an alarm may still exist.
 */
export class AlarmEnds {
  readonly #deps: RuleRunnerDeps;
  readonly #monitor: RuleMonitor;
  readonly #announce: (alarms: readonly Alarm[]) => void;
  #runningCount = 0;

  /** `announce` is called with the cleared alarms that people may have been notified of. */
  constructor(deps: RuleRunnerDeps, monitor: RuleMonitor, announce: (alarms: readonly Alarm[]) => void) {
    this.#announce = announce;
    this.#deps = deps;
    this.#monitor = monitor;
  }

  /**
   * True while alarms are being cleared. The outputs of the next version of the rule MUST wait, because it may raise
   * the same alarms.
   */
  readonly isRunning = (): boolean => this.#runningCount > 0;

  /**
   * Clears the alarms that this node holds in the state of the old version of the rule. The second argument finds the
   * device of a key, for the history. Events for the state of the new version are held back meanwhile.
   *
   * The first slice runs synchronously and takes a snapshot, so the caller may change or erase the old state as soon as
   * this call returns its promise. Each further slice runs in its own turn.
   */
  async run(oldState: KeyedRule | undefined, deviceKeys: RemovedDevices, nextState?: KeyedRule): Promise<void> {
    if (oldState === undefined) return;
    this.#runningCount += 1;
    try {
      const work = endAlarms(oldState, this.#deps, deviceKeys, this.#monitor);
      const clearing = finishWithPauses(work, () => nextTurn(this.#deps.clock));
      // In the new version, another node may own the same key. If an event reached it now, it could raise the alarm
      // before this node has published the end of the old one.
      nextState?.holdEvents(clearing);
      this.#announce(await clearing);
    } finally {
      this.#runningCount -= 1;
    }
  }
}

function* endAlarms(
  oldState: KeyedRule,
  deps: RuleRunnerDeps,
  deviceKeys: RemovedDevices,
  monitor: RuleMonitor,
): Sliced<readonly Alarm[]> {
  const { bus, clock, host } = deps;
  const clearFields = {
    change: 'cleared',
    active: false,
    atMs: Math.floor(clock.wallMs()),
    note: 'the rule was changed or deleted',
  } as const;
  const toAnnounce: Alarm[] = [];
  const shouldYield = countSteps(bytesPerSlice);
  // Take the snapshot before the first pause.
  const slots = oldState.snapshotAlarms();
  if (shouldYield(slots.reduce((sum, { keys }) => sum + keys.length * snapshotCostBytes, 0))) yield;
  for (const { keys, isServed } of slots) {
    for (const key of keys) {
      if (shouldYield(alarmCostBytes + key.bytes)) yield;
      try {
        const { alarm, cause } = key.read() ?? {};
        if (alarm?.active !== true) continue;
        // Record the end in the device history, if that is enabled.
        if (host?.history?.isOn === true) {
          noteAlarm(host.history, deviceKeys, { ...alarm, ...clearFields }, isServed ? cause : undefined);
        }
        // An alarm that was raised during a mute has not been announced, so its end is not announced either.
        if (alarm.unannounced !== true) toAnnounce.push({ ...alarm, ...clearFields, value: null });
        bus.publish(alarmTopic(alarm.rule, alarm.key), { ...alarm, ...clearFields });
      } catch (error) {
        monitor.outputFailed(error);
      }
    }
  }
  return toAnnounce;
}
