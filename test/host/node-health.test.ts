import assert from 'node:assert/strict';
import { type Concern, NodeHealth } from '../../src/host/node-health.ts';

function about(subject: string, kind: Concern['kind'] = 'stopped', message = 'its disk is full'): Concern {
  return { kind, subject, message, remedy: 'make room' };
}

describe('the warnings of a node', () => {
  it('keep those of the operator when tenants have too many', () => {
    const concerns = new NodeHealth({ wallMs: () => 7 });
    concerns.addCheck(() => Array.from({ length: 300 }, (_, n) => ({ ...about(`stream ${n}`), tenant: 'acme' })));
    concerns.addCheck(() => [about('copies')]);
    const found = concerns.listAllWarnings();
    assert.deepEqual([found.length, found[0]?.subject], [200, 'copies']);
  });

  it('name a check that throws, and keep the results of the others', () => {
    const concerns = new NodeHealth({ wallMs: () => 7 });
    concerns.addCheck(() => assert.fail('a bug'), 'rule');
    concerns.addCheck(() => [about('copies')]);
    assert.deepEqual(
      concerns.listAllWarnings().map(({ subject }) => subject),
      ['health check rule', 'copies'],
    );
  });

  it('stay until they are cleared', () => {
    const concerns = new NodeHealth({ wallMs: () => 7 });
    const clear = concerns.raise(about('stream a'));
    assert.deepEqual(concerns.listRaisedWarnings(), [{ ...about('stream a'), sinceMs: 7 }]);
    clear();
    assert.deepEqual(concerns.listRaisedWarnings(), []);
  });

  it('keep their first timestamp when raised again, and are cleared only by the last caller', () => {
    let nowMs = 1;
    const concerns = new NodeHealth({ wallMs: () => nowMs });
    const clearFirst = concerns.raise(about('stream a'));
    nowMs = 2;
    concerns.raise(about('stream a', 'stopped', 'its disk has failed'));
    clearFirst();
    assert.deepEqual(concerns.listRaisedWarnings(), [
      { ...about('stream a', 'stopped', 'its disk has failed'), sinceMs: 1 },
    ]);
  });

  it('are limited per kind, so that risks do not evict a loss', () => {
    const concerns = new NodeHealth({ wallMs: () => 0 });
    concerns.raise(about('stream a', 'lost'));
    for (let index = 0; index < 2000; index++) concerns.raise(about(`stream ${index}`, 'at-risk'));
    assert.equal(concerns.listRaisedWarnings().length, 201);
    assert.equal(concerns.listRaisedWarnings()[0]?.kind, 'lost');
  });
});
