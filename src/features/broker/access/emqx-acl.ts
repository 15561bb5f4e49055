/**
 * Reads the ACL file of the EMQX broker, so that users who migrate from it can keep their file. Each entry is an Erlang
 * term such as `{allow, {username, "ann"}, publish, ["room/#"]}.`, and is converted to a test for the client and to
 * `TopicRule`s.
 */
import { errorText } from '../../../base/errors.ts';
import { findIpRange, findRemoteIp, isInRange } from '../../../base/ip-range.ts';
import { type Pattern, toPattern } from '../../../expression/patterns.ts';
import { readTerms, type Term } from './erlang-terms.ts';
import { lineError, readLines } from './file-lines.ts';
import { type ClientNames, fillRule, findLevels, type TopicRule } from './topic-rules.ts';

/** One entry of the file `acl.conf` of EMQX. */
export interface EmqxRule {
  readonly isFor: (client: ClientNames) => boolean;
  /** One rule for each topic of the entry. */
  readonly rules: readonly TopicRule[];
}

/** Whether an ACL file has EMQX's format. No line of a mosquitto file begins like an EMQX comment or rule. */
export function isEmqxAcl(text: string): boolean {
  const [[, first = ''] = []] = readLines(text);
  return /^[%{]/.test(first);
}

/**
 * Parses the `acl.conf` of EMQX 4 or 5. Throws `invalid-options` with the line number, also for a condition that this
 * broker cannot check.
 */
export function readEmqxAcl(text: string): readonly EmqxRule[] {
  return readTerms(text).map(readRule);
}

/**
 * Returns the rules that apply to a client, in file order. Placeholders are filled in only in ordinary filters
 * (`whole`), not in literal ones (`exact`, written with `eq`) or in rules for all topics (`any`).
 */
export function emqxRulesOf(file: readonly EmqxRule[], client: ClientNames): readonly TopicRule[] {
  return file
    .flatMap(({ isFor, rules }) => (isFor(client) ? rules : []))
    .flatMap((rule) => (rule.match === 'whole' ? fillRule(rule, placeholders, client) : rule));
}

/** Placeholders for the client id and the user. EMQX 4 writes them as `%c` and `%u`. */
const placeholders = /(\$\{clientid\}|%c)|\$\{username\}|%u/g;

const actions: ReadonlyMap<string | undefined, TopicRule['action']> = new Map([
  ['publish', 'publish'],
  ['subscribe', 'subscribe'],
  ['all', 'all'],
  ['pubsub', 'all'],
]);

function readRule(term: Term): EmqxRule {
  const items = term.kind === 'tuple' ? term.items : [];
  const [permission = term, who, actionTerm, topics] = items;
  const allows = atomOf(permission) === 'allow';
  if (items.length > 0 && !allows && atomOf(permission) !== 'deny') throw termError(permission, 'allow or deny');
  if (items.length === 2 && atomOf(who) === 'all') {
    return { isFor: () => true, rules: [{ allows, action: 'all', levels: ['#'], match: 'any' }] };
  }
  if (who === undefined || actionTerm === undefined || topics === undefined || items.length > 4) {
    throw lineError(term.line, '{PERMISSION, WHO, ACTION, [TOPICS]}, {allow, all} or {deny, all}');
  }
  const action = actions.get(atomOf(actionTerm));
  if (action === undefined) {
    throw termError(
      actionTerm,
      `publish, subscribe or all${actionTerm.kind === 'tuple' ? ' without qos and retain' : ''}`,
    );
  }
  const rules = (topics.kind === 'list' ? topics.items : [topics]).map((topic) => readTopic(topic, allows, action));
  return { isFor: readClientCondition(who), rules };
}

function readTopic(term: Term, allows: boolean, action: TopicRule['action']): TopicRule {
  if (atomOf(term) === 'all') return { allows, action, levels: ['#'], match: 'any' };
  const [tag, value] = pairOf(term);
  const written = readText(tag === 'eq' ? value : term, 'a topic in quotes, or {eq, "TOPIC"}');
  const filter = tag === 'eq' ? written : written.replace(/^eq /, '');
  const isExact = tag === 'eq' || filter !== written;
  const levels = findLevels(filter);
  // `findLevels` strips the `$share/GROUP/` of a shared subscription. Reject such a filter, because the rule would
  // match more subscriptions than it names.
  if (levels?.join('/') !== filter) throw termError(term, 'a topic filter without a group');
  if (!isExact && filter.replaceAll(placeholders, '').includes('${')) {
    throw termError(term, `no other placeholder than \${username} and \${clientid}`);
  }
  return { allows, action, levels, match: isExact ? 'exact' : 'whole' };
}

function readClientCondition(term: Term): EmqxRule['isFor'] {
  if (atomOf(term) === 'all') return () => true;
  const [tag, value] = pairOf(term);
  if (tag === 'user' || tag === 'username') {
    const name = readName(value);
    return ({ user }) => user !== undefined && name.test(user);
  }
  if (tag === 'client' || tag === 'clientid') {
    const name = readName(value);
    return ({ clientId }) => name.test(clientId);
  }
  if (tag === 'ipaddr') return readAddresses([value]);
  if (tag === 'ipaddrs' && value.kind === 'list') return readAddresses(value.items);
  if ((tag === 'and' || tag === 'or') && value.kind === 'list') {
    const parts = value.items.map(readClientCondition);
    return (client) => parts[tag === 'and' ? 'every' : 'some']((isFor) => isFor(client));
  }
  throw termError(term, "all, or a pair with username, clientid, ipaddr, ipaddrs, 'and' or 'or'");
}

function readAddresses(terms: readonly Term[]): EmqxRule['isFor'] {
  const expected = 'an IP address, or a range such as "10.0.0.0/8"';
  const ranges = terms.map((term) => {
    const range = findIpRange(readText(term, expected));
    if (range === undefined) throw termError(term, expected);
    return range;
  });
  return ({ remote = '' }) => {
    const ip = findRemoteIp(remote);
    return ranges.some((range) => isInRange(ip, range));
  };
}

function readName(term: Term): Pattern {
  const [tag, value] = pairOf(term);
  const text = readText(tag === 're' ? value : term, 'a name in quotes, or {re, "PATTERN"}');
  if (tag !== 're') return { test: (name) => name === text };
  let pattern: Pattern;
  try {
    pattern = toPattern(text);
  } catch (error) {
    throw lineError(term.line, `a regular expression (${errorText(error)})`);
  }
  // Clients choose their names, so a pattern must run in linear time.
  if (pattern.whySlow !== undefined) throw lineError(term.line, `another regular expression: ${pattern.whySlow}`);
  return pattern;
}

function readText(term: Term, expected: string): string {
  if (term.kind !== 'text') throw termError(term, expected);
  return term.text;
}

function atomOf(term: Term | undefined): string | undefined {
  return term?.kind === 'atom' ? term.text : undefined;
}

/** The tag and the value of `{tag, value}`. Any other term has no tag. */
function pairOf(term: Term): readonly [string | undefined, Term] {
  const [tag, value = term] = term.kind === 'tuple' && term.items.length === 2 ? term.items : [];
  return [atomOf(tag), value];
}

function termError(term: Term, expected: string): Error {
  return lineError(term.line, `${expected}, not ${termToString(term).slice(0, 100)}`);
}

function termToString(term: Term): string {
  if ('text' in term) return term.kind === 'text' ? JSON.stringify(term.text) : term.text;
  const items = term.items.map(termToString).join(', ');
  return term.kind === 'tuple' ? `{${items}}` : `[${items}]`;
}
