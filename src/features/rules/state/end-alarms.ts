import type { RuleMonitor } from '../rule-monitor.js';
import type { RuleRunnerDeps } from '../runner-options.js';
import { alarmTopic } from './alarm-topic.js';
import type { KeyedRule } from './keyed-rule.js';
import { noteAlarm } from './note-alarm.js';
import type { RemovedDevices } from './removed-devices.js';

/** Tells those who show the alarms of a changed or deleted rule that these are over. No action runs, because the cause may still be there. */
export function endAlarms(keyed: KeyedRule, deps: RuleRunnerDeps, removed: RemovedDevices, monitor: RuleMonitor): void {
  const { bus, clock, host } = deps;
  const end = {
    change: 'cleared',
    active: false,
    atMs: Math.floor(clock.wallMs()),
    note: 'the rule was changed or deleted',
  } as const;
  keyed.readAll();
  for (const alarm of keyed.eachAlarm('', Infinity)) {
    if (host?.notes?.isOn === true) {
      noteAlarm(host.notes, removed, { ...alarm, ...end }, keyed.findOwn(alarm.key)?.cause);
    }
    try {
      bus.publish(alarmTopic(alarm.rule, alarm.key), { ...alarm, ...end });
    } catch (error) {
      monitor.outputFailed(error);
    }
  }
}
