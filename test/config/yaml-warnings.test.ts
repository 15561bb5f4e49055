import assert from 'node:assert/strict';
import { findYamlWarnings } from '../../src/config/yaml-warnings.ts';
import { loadDeviceProtocol } from '../../src/features/devices/products/load-protocol.ts';
import { readProductFiles } from '../../src/features/devices/products/product-files.ts';

const doubtsOf = (text: string): readonly string[] => findYamlWarnings({ file: 'a.yaml', text });

describe('a warning about a suspicious string', () => {
  it('is given for a combining accent in a value or a name', () => {
    assert.match(doubtsOf('a: 1\nwhere: site == "Ko\u0308ln"').join(), /^a.yaml:2:8: an accent here is a separate/);
    assert.match(doubtsOf('a: 1\n---\nGro\u0308sse: 1').join(), /^a.yaml:3:1: an accent/);
  });

  it('is given for a name or topic with surrounding spaces, without showing it', () => {
    const [doubt = ''] = doubtsOf('{ "to": "/hush " }');
    assert.match(doubt, /^a.yaml:1:9: this string begins or ends with a space/);
    assert.doesNotMatch(doubt, /hush/);
  });

  it('is not given for a sentence, an expression or a block', () => {
    assert.deepEqual(doubtsOf(`site: Köln\ntext: 'It is hot: '\nwhere: ' a > 1'\nkey: |\n  word\nempty: ' '`), []);
  });

  it('is given for a list without brackets, unless it is quoted', () => {
    for (const line of ['from: /a/*, /c', 'products: meter, boiler', 'oneOf: eco,full']) {
      assert.match(doubtsOf(line).join(), /^a.yaml:1:\d+: this is one string with commas/, line);
    }
    const meant = `title: 'Boiler, north'\nmqtt: a:1883, ws://b:80\ntext: it is hot, so stop\nwhere: min(a, b) > 1`;
    assert.deepEqual(doubtsOf(meant), []);
  });

  it('is given for a number with a decimal comma inside braces', () => {
    assert.match(doubtsOf('select: { n: 1,5 }').join(), /^a.yaml:1:16: this number is a name without a value/);
    assert.deepEqual(doubtsOf('a: { n: 1, 5: x }\nb: [1,5]'), []);
  });

  it('is given for a duration or size whose dot may be a thousands separator', () => {
    for (const line of ['maxAge: 1.095d', 'wait: "1.500 ms"', 'max: 1.024MiB']) {
      assert.match(doubtsOf(line).join(), /^a.yaml:1:\d+: the dot here begins decimals/, line);
    }
    assert.deepEqual(doubtsOf('a: [1.5d, 0.125s, 1095d, 1.0955h, 1.095, 1.095V]'), []);
  });

  it('is given for a policy without a value', () => {
    for (const line of ['ifInvalid:', 'if_unknown: ""', 'ifUnreachable: # refuse']) {
      assert.match(doubtsOf(line).join(), /^a.yaml:1:1: this field is empty, so its default applies/, line);
    }
    assert.deepEqual(doubtsOf('ifInvalid: refuse\ntitle:\nifIndex:'), []);
  });

  it('is given at most ten times', () => {
    assert.equal(doubtsOf("- ' a'\n".repeat(50)).length, 10);
  });

  it('is given when a product or a profile is loaded', async () => {
    const doubts: string[] = [];
    const warn = (doubt: string): void => void doubts.push(doubt.slice(0, 11));
    await readProductFiles([{ file: 'b.yaml', text: 'properties: { Gro\u0308sse: number }' }], warn);
    const text = "product: p\ntopics: [{ topic: ' a/{device}', report: value }]";
    await loadDeviceProtocol({ file: 'p.yaml', text }, { warn });
    assert.deepEqual(doubts, ['b.yaml:1:15', 'p.yaml:2:19']);
  });
});
