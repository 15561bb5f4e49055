import type { BrokerRights } from '../access.js';
import { lineError, readLines } from './file-lines.js';
import { type ClientNames, fillRule, findLevels, rulesToRights, type TopicRule } from './topic-rules.js';
import { levelsCover, levelsOverlap } from '../../../io/mqtt/machine/topic-filter.js';
import type { SessionTest } from '../cluster/revoked-sessions.js';

/** An ACL file in the format of mosquitto. */
export interface AclFile {
  /** The key `undefined` has the rules of clients without a user. */
  readonly users: ReadonlyMap<string | undefined, readonly TopicRule[]>;
  /** Rules for every client, with `%c` and `%u`. */
  readonly patterns: readonly TopicRule[];
}

/** Reads an ACL file. Throws `invalid-options` with the line. */
export function readAclFile(text: string): AclFile {
  let current: TopicRule[] = [];
  const users = new Map<string | undefined, TopicRule[]>([[undefined, current]]);
  const patterns: TopicRule[] = [];
  for (const [number, line] of readLines(text)) {
    const [word, rest] = splitWord(line);
    if (word === 'topic') current.push(readRule(rest, number));
    else if (word === 'pattern') patterns.push(readRule(rest, number));
    else if (word === 'user' && rest !== '') {
      current = users.get(rest) ?? [];
      users.set(rest, current);
    } else throw lineError(number, '"user NAME", "topic ACCESS FILTER" or "pattern ACCESS FILTER"');
  }
  // As in mosquitto, `deny` wins wherever it stands in its list.
  for (const rules of [...users.values(), patterns]) {
    rules.sort((one, other) => Number(one.allows) - Number(other.allows));
  }
  return { users, patterns };
}

/** The rights of a client. They follow the file when it changes. */
export function aclFileToRights(file: () => AclFile, names: ClientNames): Required<BrokerRights> {
  let known: AclFile | undefined;
  let rules: readonly TopicRule[] = [];
  return rulesToRights(() => {
    if (known === file()) return rules;
    known = file();
    rules = rulesOf(known, names);
    return rules;
  });
}

/** Finds the sessions whose will or subscriptions use a topic that a change of the file has taken away. The others keep their messages. */
export function findLostRights(before: AclFile, after: AclFile): SessionTest {
  return (session) => {
    const [earlier, later] = [rulesOf(before, session), rulesOf(after, session)];
    const [could, can] = [rulesToRights(() => earlier), rulesToRights(() => later)];
    const will = session.willTopic();
    if (will !== undefined && could.mayPublish(will) && !can.mayPublish(will)) return true;
    const lost = [
      ...earlier.filter((rule) => rule.allows && isReading(rule) && !hasCover(later, rule)),
      ...later.filter((rule) => !rule.allows && !hasCover(earlier, rule)),
    ];
    return session.filters().some((filter) => lost.some(({ levels }) => levelsOverlap(levels, filter.split('/'))));
  };
}

function isReading({ action }: TopicRule): boolean {
  return action !== 'publish';
}

function hasCover(rules: readonly TopicRule[], { allows, levels }: TopicRule): boolean {
  return rules.some((rule) => rule.allows === allows && isReading(rule) && levelsCover(rule.levels, levels));
}

function rulesOf({ users, patterns }: AclFile, names: ClientNames): readonly TopicRule[] {
  return [...(users.get(names.user) ?? []), ...patterns.flatMap((rule) => fillRule(rule, /%(?:(c)|u)/g, names))];
}

const actions: ReadonlyMap<string, TopicRule['action']> = new Map([
  ['read', 'subscribe'],
  ['write', 'publish'],
  ['readwrite', 'all'],
  ['deny', 'all'],
]);

function readRule(text: string, number: number): TopicRule {
  const [first, rest] = splitWord(text);
  const [access, filter] = rest === '' ? ['readwrite', first] : [first, rest];
  const action = actions.get(access);
  if (action === undefined) throw lineError(number, `read, write, readwrite or deny, not "${access}"`);
  const levels = findLevels(filter);
  if (levels === undefined) throw lineError(number, `a topic filter, not "${filter}"`);
  return { allows: access !== 'deny', action, levels };
}

function splitWord(text: string): readonly [string, string] {
  const end = text.search(/\s/);
  return end < 0 ? [text, ''] : [text.slice(0, end), text.slice(end).trim()];
}
