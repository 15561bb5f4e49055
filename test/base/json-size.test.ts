import assert from 'node:assert/strict';
import { parseLimitedJson } from '../../src/base/json-size.ts';

describe('JSON in a payload that a rule or a bridge reads', () => {
  it('is refused if it has too many parts', () => {
    for (const text of [
      `[${'{},'.repeat(450_000)}0]`,
      `[${'0,'.repeat(2_200_000)}0]`,
      `{${'"":0,'.repeat(550_000)}"":0}`,
    ]) {
      assert.throws(() => parseLimitedJson(text), { code: 'too-large' });
    }
  });

  it('may have any characters in its strings', () => {
    const text = `"${'{},'.repeat(450_000)}`;
    assert.equal(parseLimitedJson(JSON.stringify(text)), text);
  });
});
