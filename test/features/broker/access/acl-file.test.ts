import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { aclFileToPermissions, readAclFile } from '../../../../src/features/broker/access/acl-file.ts';
import { matchesFilter } from '../../../../src/io/mqtt/machine/topic-filter.ts';
import { BrokerFixture } from '../broker-fixture.ts';

function rightsOf(text: string, user?: string, clientId = 'c1'): ReturnType<typeof aclFileToPermissions> {
  const file = readAclFile(text);
  return aclFileToPermissions(() => file, { user, clientId });
}

describe('an ACL file', () => {
  const text = 'topic read news\nuser anna b\n\ttopic #\ntopic deny secret/#\npattern write own/%c/a b\npattern %u/in';

  it('has rules for clients without a user, for users and for all', () => {
    const topics = ['news', 'secret/x', 'own/c1/a b', 'ben/in', '$SYS/x'];
    assert.deepEqual(topics.filter(rightsOf(text).mayRead), ['news']);
    assert.deepEqual(topics.filter(rightsOf(text, 'ben').mayPublish), ['own/c1/a b', 'ben/in']);
    assert.deepEqual(topics.filter(rightsOf(text, 'anna b').mayRead), ['news', 'own/c1/a b', 'ben/in']);
    assert.deepEqual(
      ['#', 'secret/+', '+/x'].filter((filter) => rightsOf(text, 'anna b').maySubscribe(filter)),
      ['#', '+/x'],
    );
  });

  it('keeps a client out of a shared subscription whose messages it could consume but may not read', async () => {
    const rights = rightsOf('topic read own/#\ntopic deny own/secret');
    const fixture = await new BrokerFixture({ authenticate: () => ({ kind: 'admitted', ...rights }) }).start();
    const client = await fixture.connect('c');
    const subscriptions = ['#', '$share/g/#', '$queue/+/a', '$share/g/own/+', '$share/g/own/a/#'].map((topic) => ({
      topic,
      qos: 0 as const,
    }));
    assert.deepEqual(await client.say({ cmd: 'subscribe', messageId: 1, subscriptions }), ['suback 0,135,135,135,0']);
  });

  it('grants nothing through a pattern to client ids with wildcards, slashes or a leading $', () => {
    for (const id of ['+', '#', 'a/b', '$SYS']) {
      assert.deepEqual(['a/b', '$SYS/b'].filter(rightsOf('pattern %c/#', 'u', id).mayRead), []);
    }
  });

  it('reports the line of a syntax error', () => {
    for (const line of ['topic raed a', 'topics a', 'topic a/#/b', 'user', 'topic']) {
      assert.throws(() => readAclFile(`# rules\r\n${line}`), /line 2: expected/);
    }
  });

  it('matches as MQTT does, and grants every filter that matches a readable topic', async () => {
    const path = (...levels: string[]): fc.Arbitrary<string> =>
      fc.array(fc.constantFrom(...levels), { minLength: 1, maxLength: 3 }).map((all) => all.join('/'));
    const filter = path('a', '$b', '+', '#').map((all) => all.replace(/#.*/, '#'));
    const property = fc.property(filter, filter, filter, path('a', '$b'), (allowed, denied, wanted, topic) => {
      const { mayRead, maySubscribe } = rightsOf(`topic read ${allowed}\ntopic deny ${denied}`);
      assert.equal(mayRead(topic), matchesFilter(allowed, topic) && !matchesFilter(denied, topic));
      assert.ok(maySubscribe(wanted) || !mayRead(topic) || !matchesFilter(wanted, topic));
    });
    await fc.assert(property, { seed: 1, numRuns: 3000 });
  });
});
