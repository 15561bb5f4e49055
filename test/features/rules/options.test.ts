import assert from 'node:assert/strict';
import { fieldToSchema } from '../../../src/config/json-schema.ts';
import type { RuleSteps } from '../../../src/features/rules/api.ts';
import { finishNow } from '../../../src/base/time/slices.ts';
import { describeFlow } from '../../../src/features/rules/check/describe-flow.ts';
import { defineRuleStep } from '../../../src/features/rules/define-rule-step.ts';
import { documentKinds } from '../../../src/features/rules/kinds.ts';
import { ruleFields, stepFields } from '../../../src/features/rules/options.ts';
import { compileRules, type RuleSource } from '../../../src/features/rules/rule-compiler.ts';
import { formatRuleFileError } from '../../../src/features/rules/rule-file-error.ts';
import type { CompiledRule } from '../../../src/features/rules/rule-reader.ts';
import { builtInSteps } from '../../../src/features/rules/steps/built-in-steps.ts';
import type { ResourceDocument } from '../../../src/host/resource-kind.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';
import { Simulator } from '../../../src/testing/simulator.ts';
import { runRuleText } from './cluster-rules.ts';

const head = 'name: r\nfrom: /in/{device}\n';
const mailWith = (password: string): string =>
  `notify: { text: a, mail: { server: 'smtp://m', user: u, password: '${password}', from: a@b, to: c@d } }`;

describe('the fields of a rule', () => {
  it('accept each duration with a unit, and under its name in milliseconds', () => {
    for (const line of ['every: 5s', 'everyMs: 5000', 'every_ms: 5000', 'everyMs: 5s']) {
      assert.equal(compile(`each: device\n${line}\nto: /b`).plan.everyMs, 5000, line);
    }
    const command = 'product: p, device: d, name: n, if_offline: keep';
    assert.deepEqual(faultsOf(`command: { ${command}, timeout: 3s, keep: 2h }`), []);
    assert.deepEqual(faultsOf(`command: { ${command}, timeoutMs: 3000, keepMs: 7200000 }`), []);
    assert.deepEqual(faultsOf('steps: [{ every: 1m }, { call: { service: s, method: m, timeout: 1s } }]'), []);
  });

  it('reject a duration without a unit, and one that is set under both names', () => {
    assert.match(faultsOf('every: 5\nto: /b').join(), /3:8: .*with ms, s, m, h or d/);
    assert.match(faultsOf("http: { url: 'http://a', timeout: 5 }").join(), /3:35: .*with ms, s, m, h or d/);
    assert.match(faultsOf('every: 5s\neveryMs: 5000\nto: /b').join(), /4:1: expected the field every once/);
  });

  it('let a custom step use the name every', () => {
    const read: string[] = [];
    const every = defineRuleStep({
      read: (field) => read.push(field.literal('a word')),
      compile: () => () => undefined,
    });
    const { plan } = compile('each: device\nevery: day\neveryMs: 5000', { every });
    assert.deepEqual([read, plan.everyMs], [['day'], 5000]);
  });

  it('draw every under the id that the step reports', () => {
    const { stages } = finishNow(describeFlow(`${head}every: 5s\nto: /b`, builtInSteps));
    assert.deepEqual(stages.at(-1), { id: 'everyMs', kind: 'every', line: 3, text: '5s' });
  });

  it('hide secrets in the flow diagram, however their field is spelled', () => {
    const steps = [
      "http: { url: 'https://a', tls: { passphrase: hunter2 } }",
      "notify: { text: a, mail: { server: 'smtp://a:25', pass_word: hunter2, from: a@b, to: a@b } }",
    ];
    const drawing = JSON.stringify(finishNow(describeFlow(head + steps.join('\n'), builtInSteps)));
    assert.match(drawing, /smtp:/);
    assert.doesNotMatch(drawing, /hunter2/);
  });

  it('keep the shape hash of stored state stable', () => {
    const texts = [
      'each: device\nalarm: { raise: value > 1, for: 30s }',
      'each: device\ntime: value.at\nwindow: { size: 1h, every: 5m }\naggregate: { mean: { avg: value.t } }\nto: /b',
      'window: { count: 20, idle: 30s }\nto: /b',
    ];
    assert.deepEqual(
      texts.map((text) => compile(text).plan.shape),
      [1_756_039_770, 1_729_425_716, 1_704_687_994],
    );
  });

  it('are checked in a resource without a node', async () => {
    const check = async (rest: string): Promise<void> =>
      documentKinds.rule.check({
        name: 'r',
        fields: {},
        texts: {},
        files: new Map(),
        source: `kind: rule\n${head}${rest}`,
      });
    await check('every: 5s\nto: /b');
    await assert.rejects(check('every: 5\nto: /b'), /with ms, s, m, h or d/);
    await assert.rejects(check('with: { a: { table: a.csv, key: device } }\nto: /b'), /table: !file a.csv/);
  });

  it('are declared for every built-in step, and produce a schema', () => {
    assert.deepEqual(
      Object.keys(builtInSteps).filter((name) => !(name in stepFields.shape)),
      [],
    );
    assert.match(JSON.stringify(fieldToSchema(ruleFields, { isFile: true })), /"every":\{.*"backoffMax":\{/);
  });
});

describe('retry in a rule', () => {
  const forms: readonly (readonly [string, readonly number[]])[] = [
    ['{ attempts: 4, backoff: 2s, backoff_max: 5s }', [0, 2000, 6000, 11_000]],
    ['{ attempts: 2, backoff: 5m }', [0, 300_000]],
    ['{ attempts: 1 }', [0]],
    ['{ backoff: 45s }', [0, 45_000, 105_000]],
    ['{ times: 3, wait: 40s }', [0, 40_000, 100_000, 160_000]],
    ['2', [0, 1000, 3000]],
  ];
  for (const [retry, expected] of forms) {
    it(`makes its attempts at the times set by ${retry}`, async () => {
      const times: number[] = [];
      const fail = defineRuleStep({
        read: () => undefined,
        compile:
          (_settings, { clock }) =>
          () => {
            times.push(clock.wallMs());
            throw new Error('down');
          },
      });
      const cluster = new SimCluster(1, ['a']);
      await cluster.startAll();
      await cluster.settle(runRuleText(cluster.node('a'), `${head}fail: 1\nretry: ${retry}`, { fail }));
      cluster.node('a').bus.publish('/in/a', 1);
      await cluster.pass(310_000);
      assert.deepEqual(
        times.map((ms) => Math.round((ms - (times[0] ?? 0)) / 1000) * 1000),
        expected,
      );
    });
  }

  it('is rejected if it mixes both forms', () => {
    assert.match(faultsOf('to: /b\nretry: { attempts: 2, wait: 1s }').join(), /one of attempts, backoff, backoffMax/);
  });
});

describe('a secret in a rule', () => {
  it('may reference only variables that begin with RULE_', () => {
    for (const step of [
      mailWith('${HOME}'),
      "http: { url: '${HOME}' }",
      "http: { url: 'http://a', headers: { token: 'Bearer ${HOME}' } }",
    ]) {
      assert.match(faultsOf(step).join(), /begins with RULE_, found "HOME"/, step);
    }
    assert.match(faultsOf(mailWith('${RULE_A:-x}')).join(), /with nothing else in the braces/);
  });

  it('appears in no error, even if it is in the wrong field', () => {
    for (const step of [
      "notify: { text: a, mail: 'smtp://u:hunter2@m' }",
      'notify: https://chat.test/hunter2',
      "http: 'https://u:hunter2@a'",
      "http: { url: 'http://a', headers: 'authorization: hunter2' }",
      "http: { url: 'http://a', headers: { authorization:hunter2 } }",
      "http: { url: 'http://a', headers: { a: b,hunter2! } }",
      "http: { url: 'http://a', headers: { a: 'Bearer {hunter2 x}' } }",
      "http: { url: 'http://a', headers: { a: 'b{hunter2}' } }",
      "http: { url: 'http://a', tls: hunter2 }",
      "http: { url: 'http://a', tls: { passphrase:hunter2 } }",
      "http: { url: 'http://a', tls: { passphrase: a,hunter2 } }",
      "http: { url: 'http://a', method: 'https://u:hunter2@a' }",
      "notify: { text: a, mail: { server: 'smtp://m', from: 'smtp://u:hunter2@m', to: c@d } }",
      "steps: ['https://u:hunter2@a']",
    ]) {
      const faults = faultsOf(step).join();
      assert.match(faults, /^r:3:\d+: expected/, step);
      assert.doesNotMatch(faults, /hunter2/, step);
    }
  });

  it('is rejected if its placeholder is not closed', () => {
    assert.match(faultsOf(mailWith('${RULE_A')).join(), /close the placeholder/);
  });

  it('does not allow an expression in the host', () => {
    assert.match(faultsOf("http: { url: '${RULE_URL}{device}' }").join(), /a host without/);
  });

  it('keeps a stored placeholder as a literal, and warns about it', () => {
    const warnings: string[] = [];
    assert.deepEqual(
      faultsOf(mailWith('${HOME}'), { keepsPlaceholders: true, warn: (line) => warnings.push(line) }),
      [],
    );
    assert.match(warnings.join(), /^password: .*\$\{HOME\}/);
  });

  it('comes from the files of its resource, or stays as it was stored', async () => {
    const warnings: string[] = [];
    const check = async (rest: string, more: Partial<ResourceDocument>): Promise<void> =>
      documentKinds.rule.check({ name: 'r', fields: {}, texts: {}, files: new Map(), source: head + rest, ...more });
    const withFile = (text: string) => ({ files: new Map([['url.txt', { base64: btoa(text) }]]) });
    await check('http: { url: !file url.txt }', withFile('http://a'));
    await assert.rejects(check('http: { url: !file url.txt }', withFile('\n')), /url.txt is empty/);
    await check(mailWith('${HOME}'), { keepsPlaceholders: true, warn: (line) => warnings.push(line) });
    assert.equal(warnings.length, 1);
  });

  it('is the only place for !file, apart from a table', () => {
    assert.match(faultsOf('to: !file topic.txt').join(), /3:5: expected !file only for a table or a secret/);
    assert.deepEqual(faultsOf('http: { url: !file url.txt }'), []);
  });
});

function compile(rest: string, steps: RuleSteps = {}): CompiledRule {
  const result = compileRules([{ file: 'r', text: head + rest }], new Simulator({ seed: 1 }), { steps });
  assert.ok(result.kind === 'rules' && result.rules[0] !== undefined, JSON.stringify(result));
  return result.rules[0];
}

function faultsOf(rest: string, more: Partial<RuleSource> = {}): string[] {
  const result = compileRules([{ file: 'r', text: head + rest, ...more }], new Simulator({ seed: 1 }));
  return result.kind === 'faulty' ? result.faults.map((fault) => formatRuleFileError(fault)) : [];
}
