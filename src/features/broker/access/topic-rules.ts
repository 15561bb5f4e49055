import { readField } from '../../../base/errors.js';
import { levelsCover, levelsOverlap, parseFilter } from '../../../io/mqtt/machine/topic-filter.js';
import type { BrokerRights } from '../access.js';

/** Allows or denies the topics of one filter. */
export interface TopicRule {
  readonly allows: boolean;
  readonly action: 'publish' | 'subscribe' | 'all';
  readonly levels: readonly string[];
  /**
   * The filters that it decides about, for rules of EMQX. `whole`: those whose topics it has all. `exact`: only the same filter. `any`: all, also
   * those that begin with `$`.
   */
  readonly match?: 'whole' | 'exact' | 'any';
}

/** The names that can stand in a rule. */
export interface ClientNames {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly remote?: string;
}

/** The levels of a valid filter; `undefined` for any other text. */
export function findLevels(filter: string): readonly string[] | undefined {
  return parseFilter(filter)?.filter.split('/');
}

/** The rights that rules give. The first rule that matches decides, and without a match the answer is no. */
export function rulesToRights(rules: () => readonly TopicRule[]): Required<BrokerRights> {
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

type Use = 'publish' | 'subscribe' | 'share' | 'read';

function applies({ allows, match, levels: own }: TopicRule, use: Use, levels: readonly string[]): boolean {
  if (match === 'any') return true;
  if (match === 'exact') {
    // A client gets the topics of a filter that it was allowed.
    if (allows && use === 'read') return levelsCover(own, levels);
    return own.length === levels.length && own.every((level, index) => level === levels[index]);
  }
  // A filter is granted if some of its topics are allowed. `mayRead` then holds back the others. A shared one needs all of them.
  const needsAll = use === 'share' ? allows : !allows || match === 'whole';
  return needsAll ? levelsCover(own, levels) : levelsOverlap(own, levels);
}

/**
 * Puts the names of a client into a rule. `placeholder` has one group, which matches only for the client id. A name with `+`, `#` or `/` would reach
 * the topics of other clients: then a rule that allows is left out, and a rule that denies counts for every name.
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

/** Reads the rules of a token, a service or a table: `[{ permission, action, topic }]` or `{ pub, sub, all }`. Throws for anything else. */
export function aclToRights(acl: unknown, names: ClientNames): BrokerRights {
  const rows: readonly unknown[] = Array.isArray(acl) ? acl : listsToRows(acl);
  if (rows.length > rulesMax) throw new RangeError(`a client has at most ${rulesMax} rules`);
  const rules = rows.flatMap((row) => fillRule(rowToRule(row), /\$\{(?:(clientid)|username)\}/g, names));
  return rulesToRights(() => rules);
}

const rulesMax = 1000;

function listsToRows(acl: unknown): readonly unknown[] {
  return Object.entries({ pub: 'publish', sub: 'subscribe', all: 'all' }).flatMap(([name, action]) =>
    [readField(acl, name) ?? []].flat().map((topic) => ({ permission: 'allow', action, topic })),
  );
}

function rowToRule(row: unknown): TopicRule {
  const [permission, action, topic] = ['permission', 'action', 'topic'].map((name) => readField(row, name));
  // Ignoring a condition of EMQX would allow more than the rule says.
  const isPlain = (readField(row, 'qos') ?? readField(row, 'retain') ?? undefined) === undefined;
  const levels = isPlain && typeof topic === 'string' && !topic.startsWith('eq ') ? findLevels(topic) : undefined;
  const isAction = action === 'publish' || action === 'subscribe' || action === 'all';
  if (levels !== undefined && isAction && (permission === 'allow' || permission === 'deny')) {
    return { allows: permission === 'allow', action, levels };
  }
  const expected =
    'permission (allow or deny), action (publish, subscribe or all) and topic (a filter), and no other condition';
  throw new TypeError(`a rule has ${expected}; found ${JSON.stringify(row)}`);
}
