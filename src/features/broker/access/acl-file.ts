/**
 * Parses the broker's ACL file, which says on which topics each client may publish and subscribe, and turns it into the
 * permissions of one client. It also compares two versions of the file, so that a reload can end the stored wills and
 * sessions that are no longer allowed.
 */
import type { BrokerRights } from '../access.ts';
import { type EmqxRule, emqxRulesOf, isEmqxAcl, readEmqxAcl } from './emqx-acl.ts';
import { lineError, readLines } from './file-lines.ts';
import { type ClientNames, fillRule, findLevels, rulesToPermissions, type TopicRule } from './topic-rules.ts';
import type { SessionTest } from '../cluster/revoked-sessions.ts';

/** An ACL file in the format of mosquitto or EMQX. */
export interface AclFile {
  /** Rules by user. The key `undefined` has the rules for clients without a user. */
  readonly users: ReadonlyMap<string | undefined, readonly TopicRule[]>;
  /** Rules for every client, in which `%c` stands for the client id and `%u` for the user. */
  readonly patterns: readonly TopicRule[];
  /** The rules of an EMQX file, for which `users` and `patterns` are empty. */
  readonly emqx?: readonly EmqxRule[];
}

/** Parses an ACL file. Throws `invalid-options` with the line number. */
export function readAclFile(text: string): AclFile {
  if (isEmqxAcl(text)) return { users: new Map(), patterns: [], emqx: readEmqxAcl(text) };
  let current: TopicRule[] = [];
  const users = new Map<string | undefined, TopicRule[]>([[undefined, current]]);
  const patterns: TopicRule[] = [];
  for (const [number, line] of readLines(text)) {
    const [word, argument] = splitWord(line);
    if (word === 'topic') current.push(readRule(argument, number));
    else if (word === 'pattern') patterns.push(readRule(argument, number));
    else if (word === 'user' && argument !== '') {
      current = users.get(argument) ?? [];
      users.set(argument, current);
    } else throw lineError(number, '"user NAME", "topic ACCESS FILTER" or "pattern ACCESS FILTER"');
  }
  // As in mosquitto, `deny` takes precedence regardless of its position in the list.
  for (const rules of [...users.values(), patterns]) {
    rules.sort((one, other) => Number(one.allows) - Number(other.allows));
  }
  return { users, patterns };
}

/** Returns the permissions of a client. They follow changes to the file. */
export function aclFileToPermissions(file: () => AclFile, names: ClientNames): Required<BrokerRights> {
  let cachedFile: AclFile | undefined;
  let rules: readonly TopicRule[] = [];
  return rulesToPermissions(() => {
    if (cachedFile === file()) return rules;
    cachedFile = file();
    rules = rulesOf(cachedFile, names);
    return rules;
  });
}

/**
 * Returns a test for sessions whose will (the MQTT last-will message) was allowed before a change of the file, and is
 * not any more.
 */
export function findLostWills(before: AclFile, after: AclFile): SessionTest {
  return (session) => {
    const will = session.willTopic();
    return will !== undefined && isLost(before, after, session, (permissions) => permissions.mayPublish(will));
  };
}

/**
 * Returns a test for sessions with a subscription that a change of the file forbids. A subscription that has lost only
 * some of its topics stays, and no longer gets those.
 */
export function findLostFilters(before: AclFile, after: AclFile): SessionTest {
  return (session) =>
    session
      .filters()
      .some(({ filter, group }) =>
        isLost(before, after, session, (permissions) => permissions.maySubscribe(filter, group)),
      );
}

function isLost(
  before: AclFile,
  after: AclFile,
  names: ClientNames,
  isAllowed: (permissions: Required<BrokerRights>) => boolean,
): boolean {
  return (
    !isAllowed(rulesToPermissions(() => rulesOf(after, names))) &&
    isAllowed(rulesToPermissions(() => rulesOf(before, names)))
  );
}

/** Serializes the rules that apply to a client, in order to detect changes. */
export function rulesToString({ users, patterns, emqx }: AclFile, names: ClientNames): string {
  return JSON.stringify(emqx === undefined ? [users.get(names.user), patterns] : emqxRulesOf(emqx, names));
}

function rulesOf({ users, patterns, emqx }: AclFile, names: ClientNames): readonly TopicRule[] {
  if (emqx !== undefined) return emqxRulesOf(emqx, names);
  // Only `%c` is captured, which is how `fillRule` tells the client id from the user.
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
