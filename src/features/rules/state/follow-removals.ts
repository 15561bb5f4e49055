import type { BusEvent, BusSubscription } from '../../../cluster/bus/api.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { RuleRunnerDeps } from '../runner-options.ts';
import { MissedRemovals, type MissedRemovalsDeps } from './missed-removals.ts';

type Current = MissedRemovalsDeps['current'];

/**
 * Subscribes to the removal of devices from the directory, and makes the rule `name` delete the state that it keeps for
 * them (their *keys*). Otherwise the alarm of a device that no longer exists would stay active. It also starts the
 * periodic check for removals whose event was lost.
 *
 * `current` returns two parts of the running version of the rule: `keyed` has its state, and `removed` maps devices to
 * keys.
 */
export function followRemovals(
  name: string,
  { bus, clock, logger, host }: RuleRunnerDeps,
  monitor: RuleMonitor,
  current: Current,
): Pick<BusSubscription, 'stop'> {
  // If the rule also receives the removal as an event, that would restart its timers. The key is then deleted after
  // that event instead.
  const onRemoval = ({ topic }: BusEvent): void =>
    current().removed.isReceivedAsEvent(topic) ? undefined : forgetRemoved(current(), topic, monitor);
  const events = bus.subscribe(current().removed.topics, onRemoval, {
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

/** Deletes the keys of the device that a removal topic names. */
export function forgetRemoved({ keyed, removed }: ReturnType<Current>, topic: string, monitor: RuleMonitor): void {
  for (const key of removed.findKeys(topic)) {
    keyed?.forget(key, topic).catch((error: unknown) => monitor.outputFailed(error));
  }
}
