import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.js';
import type { RuleMonitor } from '../rule-monitor.js';
import type { RuleRunnerDeps } from '../runner-options.js';
import { MissedRemovals, type MissedRemovalsDeps } from './missed-removals.js';

type Current = MissedRemovalsDeps['current'];

/** Lets a rule forget the keys of removed devices. `current` gives the parts of the version that runs. */
export function followRemovals(
  name: string,
  { bus, clock, logger, host }: RuleRunnerDeps,
  monitor: RuleMonitor,
  current: Current,
): Pick<BusSubscription, 'stop'> {
  // A removal that the rule takes as an event would start the timers again, so the key is forgotten behind that event.
  const take = ({ topic }: BusEvent): void =>
    current().removed.isSelected(topic) ? undefined : forgetRemoved(current(), topic, monitor);
  const events = bus.subscribe(current().removed.topics, take, {
    id: `rule ${name} removals`,
    group: { name: `removal/${name}`, strategy: 'oldest' },
  });
  const findRemovals = host?.findRemovals;
  if (findRemovals === undefined) return events;
  const missed = new MissedRemovals({ clock, logger, findRemovals, current });
  return {
    stop: () => {
      events.stop();
      missed.stop();
    },
  };
}

/** Forgets the keys of the device that the topic of a removal names. */
export function forgetRemoved({ keyed, removed }: ReturnType<Current>, topic: string, monitor: RuleMonitor): void {
  for (const key of removed.findKeys(topic)) {
    keyed?.forget(key, topic).catch((error: unknown) => monitor.outputFailed(error));
  }
}
