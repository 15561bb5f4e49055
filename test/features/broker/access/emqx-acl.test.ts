import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { aclFileToPermissions, readAclFile } from '../../../../src/features/broker/access/acl-file.ts';
import type { ClientNames } from '../../../../src/features/broker/access/topic-rules.ts';
import { matchesFilter } from '../../../../src/io/mqtt/machine/topic-filter.ts';
import { anyCharacter } from '../../../any-character.ts';

function rightsOf(text: string, names: Partial<ClientNames> = {}): ReturnType<typeof aclFileToPermissions> {
  const file = readAclFile(text);
  return aclFileToPermissions(() => file, { clientId: 'c1', user: undefined, remote: '192.0.2.1:5000', ...names });
}

describe('the acl.conf file of EMQX', () => {
  it('applies the first rule that matches the client', () => {
    const text = `%% Only the monitor and this machine see everything.
      {allow, {username, {re, "^monitor-\\\\d+$"}}, subscribe, ["$SYS/#"]}.
      {allow, {ipaddr, "127.0.0.0/8"}, all, ["$SYS/#", "#"]}.
      {allow, all, subscribe, ["news"]}.
      {deny, all, subscribe, ["$SYS/#", {eq, "#"}, "eq +/#"]}.
      {allow, all}. % the rest`;
    const granted = (names: Partial<ClientNames>): string =>
      ['$SYS/a', '#', '+/#', 'a/#', '$p2p/c1/a']
        .filter((filter) => rightsOf(text, names).maySubscribe(filter))
        .join(' ');
    assert.equal(granted({}), 'a/# $p2p/c1/a');
    assert.equal(granted({ user: 'monitor-7' }), '$SYS/a a/# $p2p/c1/a');
    assert.equal(granted({ remote: '[::ffff:127.0.0.2]:1' }), '$SYS/a # +/# a/# $p2p/c1/a');
  });

  it('combines conditions, substitutes names, and refuses what no rule allows', () => {
    const text = `{allow, {'and', [{user, <<"änn"/utf8>>}, {'or', [{client, "a"}, {ipaddrs, ["10.0.0.1"]}]}]}, publish, ["both"]}.
      {allow, all, pubsub, ["v4/%c/%u", "v5/\${clientid}/" "\${username}", {eq, "\${clientid}"}]}.`;
    const topics = ['both', 'v4/a/änn', 'v5/a/änn', 'a', `\${clientid}`];
    const allowed = (names: Partial<ClientNames>): number[] =>
      topics.map((topic) => +rightsOf(text, names).mayPublish(topic));
    assert.deepEqual(allowed({ user: 'änn', clientId: 'a' }), [1, 1, 1, 0, 1]);
    assert.deepEqual(allowed({ user: 'änn', clientId: '+' }), [0, 0, 0, 0, 1]);
    assert.deepEqual(allowed({ user: 'änn', remote: '10.0.0.1:1' }), [1, 0, 0, 0, 1]);
    assert.deepEqual(allowed({ clientId: 'a' }), [0, 0, 0, 0, 1]);
  });

  it('lets a client read the topics of a filter that is allowed only literally', () => {
    const { maySubscribe, mayRead } = rightsOf('{allow, all, subscribe, [{eq, "a/#"}]}.');
    assert.deepEqual(
      [maySubscribe('a/#'), maySubscribe('a/b'), mayRead('a/b'), mayRead('b')],
      [true, false, true, false],
    );
  });

  for (const [line, expected] of [
    ['{allow, all}\n{deny, all}.', 'a period'],
    ['# a comment', '% before a comment'],
    ['{permit, all}.', 'allow or deny'],
    ['{allow, all, publish}.', 'WHO'],
    ['{deny, all, {publish, [{retain, true}]}, ["#"]}.', 'without qos and retain'],
    ['{allow, {client_attr, "a", "b"}, all, ["#"]}.', 'a pair with username'],
    [`{deny, all, all, ["\${cn}/#"]}.`, 'no other placeholder'],
    ['{allow, all, subscribe, ["$share/g/a"]}.', 'without a group'],
    ['{allow, all, all, ["a/#/b"]}.', 'a topic filter'],
    ['{allow, {ipaddr, "10.0.0.0/33"}, all, ["#"]}.', 'an IP address'],
    ['{allow, {user, {re, "\\d"}}, all, ["#"]}.', 'two backslashes'],
    ['{allow, {user, {re, "(?=a)"}}, all, ["#"]}.', 'another regular expression'],
    ['{allow, all, all, [“#”]}.', 'straight quotes'],
    ['{allow, all, all, ["#]}.', 'the closing "'],
    ['['.repeat(100_000), 'levels of brackets'],
  ] as const) {
    it(`reports the line where it expects ${expected}`, () => {
      assert.throws(() => readAclFile(`% rules\r\n${line}`), new RegExp(`line 2: expected .*${expected}`));
    });
  }

  const path = (...levels: string[]): fc.Arbitrary<string> =>
    fc.array(fc.constantFrom(...levels), { minLength: 1, maxLength: 3 }).map((all) => all.join('/'));
  const filter = path('a', '$b', '+', '#').map((all) => all.replace(/#.*/, '#'));
  const user = fc.constantFrom('ann', 'b"%\\', '}.');
  const rules = fc.array(
    fc.record({
      word: fc.constantFrom('allow', 'deny'),
      user,
      action: fc.constantFrom('publish', 'subscribe', 'all'),
      filter,
    }),
    { minLength: 1, maxLength: 6 },
  );
  const toTokens = (all: typeof rules extends fc.Arbitrary<infer Rules> ? Rules : never): string[] =>
    all.flatMap((rule) =>
      `{ ${rule.word} , { user , ${JSON.stringify(rule.user)} } , ${rule.action} , [ "${rule.filter}" ] } .`.split(' '),
    );

  it('decides like a linear scan of its rules, whatever its formatting', async () => {
    const gap = fc.constantFrom('', ' ', '\r\n', '\t', ' % {allow, all}. "\n');
    const property = fc.property(rules, gap, user, path('a', '$b'), (all, space, name, topic) => {
      const { mayPublish, mayRead } = rightsOf(toTokens(all).join(space), { user: name });
      const decide = (other: string): boolean =>
        all.find((rule) => rule.user === name && rule.action !== other && matchesFilter(rule.filter, topic))?.word ===
        'allow';
      assert.deepEqual([mayPublish(topic), mayRead(topic)], [decide('subscribe'), decide('publish')]);
    });
    await fc.assert(property, { seed: 1, numRuns: 1000 });
  });

  it('is parsed or refused with a line number when corrupt, and never fails in another way', async () => {
    const junk = fc.oneof(
      fc.string({ unit: anyCharacter, maxLength: 4 }),
      fc.constantFrom(...'{}[],."\'\\'.split(''), '<<', 'all', '{re,"("}'),
    );
    const property = fc.property(rules, fc.nat(), fc.nat(2), junk, (all, at, count, text) => {
      const tokens = toTokens(all);
      try {
        rightsOf(`%\n${tokens.toSpliced(at % tokens.length, count, text).join('')}`).mayPublish('a');
      } catch (error) {
        assert.match(String(error), /line \d+: expected/);
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 1000 });
  });
});
