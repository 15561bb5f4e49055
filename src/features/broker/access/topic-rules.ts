/**
 * Evaluates the ACL of an MQTT client: an ordered list of rules, each of which allows or denies a topic filter. ACL
 * files, JWT claims, HTTP login services and SQL tables are all converted to these rules.
 */
import { readField } from '../../../base/errors.ts';
import { levelsCover, levelsOverlap, parseFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import type { BrokerRights } from '../access.ts';

/** Allows or denies the topics of one filter. */
export interface TopicRule {
  readonly allows: boolean;
  readonly action: 'publish' | 'subscribe' | 'all';
  /** The filter, split at its slashes. */
  readonly levels: readonly string[];
  /**
   * How an EMQX rule matches a subscription's filter. `whole`: the rule must cover all its topics. `exact`: the filters
   * must be equal. `any`: the rule matches everything, including topics that begin with `$`.
   */
  readonly match?: 'whole' | 'exact' | 'any';
}

/** The attributes of a client that a rule can refer to. */
export interface ClientNames {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly remote?: string;
}

/** Splits a filter into its levels. Returns `undefined` if it is invalid. */
export function findLevels(filter: string): readonly string[] | undefined {
  return parseFilter(filter)?.filter.split('/');
}

/** Converts rules to permissions. The first matching rule decides, and the default is to deny. */
export function rulesToPermissions(rules: () => readonly TopicRule[]): Required<BrokerRights> {
  const decide = (use: Use, topic: string): boolean => {
    const action = use === 'publish' ? use : 'subscribe';
    const levels = topic.split('/');
    for (const rule of rules()) {
      if ((rule.action === action || rule.action === 'all') && applies(rule, use, levels)) return rule.allows;
    }
    return false;
  };
  return {
    mayPublish: (topic) => decide('publish', topic),
    maySubscribe: (filter, group) => decide(group === undefined ? 'subscribe' : 'share', filter),
    mayRead: (topic) => decide('read', topic),
  };
}

/**
 * What is being checked: publishing on a topic, subscribing to a filter, joining a shared subscription, or receiving
 * one message (`read`).
 */
type Use = 'publish' | 'subscribe' | 'share' | 'read';

function applies({ allows, match, levels: ruleLevels }: TopicRule, use: Use, levels: readonly string[]): boolean {
  if (match === 'any') return true;
  if (match === 'exact') {
    // A client that was allowed to subscribe to this exact filter may read its topics.
    if (allows && use === 'read') return levelsCover(ruleLevels, levels);
    return ruleLevels.length === levels.length && ruleLevels.every((level, index) => level === levels[index]);
  }
  // An ordinary subscription is granted if some of its topics are allowed, because `mayRead` withholds the others. So
  // an allow rule needs only to overlap the filter, while a deny rule must cover it. For a shared subscription it is
  // the reverse, because a member must be able to read every message that it takes from the group.
  const mustCover = use === 'share' ? allows : !allows || match === 'whole';
  return mustCover ? levelsCover(ruleLevels, levels) : levelsOverlap(ruleLevels, levels);
}

/**
 * Substitutes the client id and the user into a rule. `placeholder` has one capture group, which matches only for the
 * client id.
 *
 * A name that contains `+`, `#` or `/`, or begins with `$`, could match the topics of other clients. For such a name,
 * an allow rule is dropped, and a deny rule is widened to all names.
 */
export function fillRule(rule: TopicRule, placeholder: RegExp, { clientId, user }: ClientNames): readonly TopicRule[] {
  const nameFor = (group: string | undefined): string => (group === undefined ? (user ?? '') : clientId);
  const levels: string[] = [];
  for (const level of rule.levels) {
    const names = [...level.matchAll(placeholder)].map(([, group]) => nameFor(group));
    if (names.includes('')) return [];
    if (names.some((name) => /^\$|[+#/]/.test(name))) return rule.allows ? [] : [{ ...rule, levels: [...levels, '#'] }];
    levels.push(level.replaceAll(placeholder, (_all, group: string | undefined) => nameFor(group)));
  }
  return [{ ...rule, levels }];
}

/**
 * Parses the ACL from a token, a service or a table: `[{ permission, action, topic }]` or `{ pub, sub, all }`. Throws
 * for an invalid rule, or for too many.
 */
export function aclToPermissions(acl: unknown, names: ClientNames): BrokerRights {
  const rows: readonly unknown[] = Array.isArray(acl) ? acl : listsToRows(acl);
  if (rows.length > rulesMax) throw new RangeError(`a client has at most ${rulesMax} rules`);
  const rules = rows.flatMap((row) => fillRule(rowToRule(row), /\$\{(?:(clientid)|username)\}/g, names));
  return rulesToPermissions(() => rules);
}

const rulesMax = 1000;

function listsToRows(acl: unknown): readonly unknown[] {
  return Object.entries({ pub: 'publish', sub: 'subscribe', all: 'all' }).flatMap(([name, action]) =>
    [readField(acl, name) ?? []].flat().map((topic) => ({ permission: 'allow', action, topic })),
  );
}

function rowToRule(row: unknown): TopicRule {
  const [permission, action, topic] = ['permission', 'action', 'topic'].map((name) => readField(row, name));
  // Reject EMQX's `qos` and `retain` conditions, because ignoring them would allow more than the rule says.
  const hasNoConditions = (readField(row, 'qos') ?? readField(row, 'retain') ?? undefined) === undefined;
  const levels =
    hasNoConditions && typeof topic === 'string' && !topic.startsWith('eq ') ? findLevels(topic) : undefined;
  const isAction = action === 'publish' || action === 'subscribe' || action === 'all';
  if (levels !== undefined && isAction && (permission === 'allow' || permission === 'deny')) {
    return { allows: permission === 'allow', action, levels };
  }
  const expected =
    'permission (allow or deny), action (publish, subscribe or all) and topic (a filter), and no other condition';
  throw new TypeError(`a rule has ${expected}; found ${JSON.stringify(row)}`);
}
