import assert from 'node:assert/strict';
import { findDoubts } from '../../src/config/doubtful-texts.js';
import { loadDeviceProtocol } from '../../src/features/devices/products/load-protocol.js';
import { readProductFiles } from '../../src/features/devices/products/product-files.js';

const doubtsOf = (text: string): readonly string[] => findDoubts({ file: 'a.yaml', text });

describe('a doubtful text', () => {
  it('is one with a separate accent, in a value or a name', () => {
    assert.match(doubtsOf('a: 1\nwhere: site == "Ko\u0308ln"').join(), /^a.yaml:2:8: an accent here is a separate/);
    assert.match(doubtsOf('a: 1\n---\nGro\u0308sse: 1').join(), /^a.yaml:3:1: an accent/);
  });

  it('is a name or a topic with a space around it, and is not shown', () => {
    const [doubt = ''] = doubtsOf('{ "to": "/hush " }');
    assert.match(doubt, /^a.yaml:1:9: this text begins or ends with a space/);
    assert.doesNotMatch(doubt, /hush/);
  });

  it('is no sentence, expression or block', () => {
    assert.deepEqual(doubtsOf(`site: Köln\ntext: 'It is hot: '\nwhere: ' a > 1'\nkey: |\n  word\nempty: ' '`), []);
  });

  it('is named at most ten times', () => {
    assert.equal(doubtsOf("- ' a'\n".repeat(50)).length, 10);
  });

  it('is found when a product or a profile is read', async () => {
    const doubts: string[] = [];
    const warn = (doubt: string): void => void doubts.push(doubt.slice(0, 11));
    await readProductFiles([{ file: 'b.yaml', text: 'properties: { Gro\u0308sse: number }' }], warn);
    const text = "product: p\ntopics: [{ topic: ' a/{device}', report: value }]";
    await loadDeviceProtocol({ file: 'p.yaml', text }, { warn });
    assert.deepEqual(doubts, ['b.yaml:1:15', 'p.yaml:2:19']);
  });
});
