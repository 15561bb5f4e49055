import { findTopicError } from '../../base/topic.ts';
import { isPerClusterGroup } from '../../cluster/access/system-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { type RunningRuleInfo, runningRulesOf } from '../../host/running-rules.ts';

/** The consumer groups in this cluster that subscribe to a topic, and those that respond to its requests. */
export interface TopicGroups {
  readonly subscribing: readonly string[];
  readonly responding: readonly string[];
  /** The names of the rules that get the events of the topic. */
  readonly rules: readonly string[];
  /** All rules of this cluster, by their fingerprints. */
  readonly fingerprints: ReadonlyMap<string, RunningRuleInfo>;
}

const rulePrefix = 'rule/';

/** Returns the names of the rules whose bus groups are in this list. */
function groupsToRules(groups: readonly string[]): readonly string[] {
  return groups.filter((group) => group.startsWith(rulePrefix)).map((group) => group.slice(rulePrefix.length));
}

/**
 * Creates a function that finds the subscription groups of this cluster that receive a topic. A group gets each event
 * only once, so the link between an edge and its hub sends these names with the event, and the other side skips those
 * groups. Rules, bridges and the broker are not among them, because those of the other side need the event too.
 * Results are cached for one event loop turn, so the bus is queried once however many edges get the event.
 */
export function createGroupFinder(host: FeatureHost): (topic: string) => TopicGroups {
  const [{ bus }, { clock }, runningRules] = [host.clusterParts, host.environment, runningRulesOf(host)];
  const cache = new Map<string, TopicGroups>();
  const find = (topic: string): TopicGroups => {
    const fingerprints = runningRules.byFingerprint;
    // A broadcast has a pattern in place of its topic.
    if (findTopicError(topic) !== undefined) return { subscribing: [], responding: [], rules: [], fingerprints };
    const { groups, responders } = bus.explain(topic);
    const active = groups.filter(({ members }) => members.some(({ usable }) => usable)).map(({ name }) => name);
    return {
      subscribing: active.filter((name) => !isPerClusterGroup(name)),
      responding: responders.flatMap((one) => one.groups),
      rules: groupsToRules(active),
      fingerprints,
    };
  };
  return (topic) => {
    if (cache.size === 0) clock.afterTurn(() => cache.clear());
    const groups = cache.get(topic) ?? find(topic);
    cache.set(topic, groups);
    return groups;
  };
}
