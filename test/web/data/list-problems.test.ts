import assert from 'node:assert/strict';
import { listProblems } from '../../../web/data/list-problems.ts';

const resources = [{ id: 'bridge/up', state: 'failed', running: true, reason: 'refused' }];
const part = { kind: 'stopped', subject: 'bridge up, part 0', message: 'refused', remedy: 'check it' } as const;
const away = { name: 'up', state: 'away', parts: [] } as const;
const texts = (...given: Parameters<typeof listProblems>): string[] => listProblems(...given).map(({ text }) => text);

describe('the problems of modules', () => {
  it('list a bridge that cannot write only once', () => {
    assert.deepEqual(texts([{ node: 'a', resources, concerns: [part] }], [away]), [
      'bridge/up is not ready on a: refused',
    ]);
    assert.deepEqual(texts([{ node: 'a', resources: [], concerns: [part] }], [away]), [
      'a, bridge up, part 0: refused (check it)',
    ]);
  });

  it('list a warning only once if several nodes have it', () => {
    const concerns = [{ ...part, subject: 'actions of rule r' }];
    const reports = ['a', 'b'].map((node) => ({ node, resources: [], concerns }));
    assert.deepEqual(texts(reports, []), ['a and b, actions of rule r: refused (check it)']);
  });

  it('keep other bridges, and other problems of the same bridge', () => {
    const concerns = [{ ...part, subject: 'bridge up, stream bridge.up' }];
    assert.equal(texts([{ node: 'a', resources, concerns }], [{ ...away, name: 'other' }]).length, 3);
  });
});
