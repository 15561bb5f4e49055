import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createProgram } from '../../src/cli/commands.ts';
import { createNode } from '../../src/node/create-node.ts';
import { KeptTerminal } from './cli-fixture.ts';

const head = 'kind: rule\nname: r\nfrom: /device/p/{device}/message/property/report\n';
const hot = (limit: number): string => `${head}each: device\nalarm: { raise: value.properties.t > ${limit} }`;
const product = (property: string): string => `{ kind: product, name: p, properties: { ${property}: number } }`;

describe('the commands that preview a change', () => {
  it('compare alarms against the history, backfill it, and warn before a product change breaks a rule @slow', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-past-'));
    const data = join(folder, 'data');
    const node = createNode({ name: 'n', port: 0, seeds: [], logger: false, data, registry: true, history: true });
    await node.start();
    const run = async (code: number, text: string, words: string): Promise<KeptTerminal> => {
      const [terminal, file] = [new KeptTerminal(), join(folder, 'r.yaml')];
      writeFileSync(file, text);
      const args = [...words.split(' ').map((word) => (word === 'FILE' ? file : word)), '--node', node.address];
      assert.equal(await createProgram(terminal).run(args), code, terminal.notes.join('\n'));
      return terminal;
    };
    try {
      await run(0, `${product('t')}\n---\n${hot(80)}`, 'apply -f FILE --wait --timeout 30s');
      const startMs = Math.floor(node.parts.clock.wallMs()) - 3_600_000;
      await node.history.write(
        [82, 70, 90].map((t, at) => ({ device: 'p/a', timeMs: startMs + at * 60_000, properties: { t } })),
      );
      const tried = (await run(0, hot(85), 'rule try FILE --from 2h')).lines.join('\n');
      assert.match(
        tried,
        /^- a {2}warning at \S+ for 1m {2}t is 82, above 80\nr from .*: 3 events\nedited: in 3 = held 2 \+ out 1\n/,
      );
      assert.match(tried, /alarms: 0 added, 1 removed, 0 changed, 1 the same$/);
      const twice = `${head}select: { timeMs: value.timeMs, properties: { u: 2 * value.properties.t } }\nto: /history/p/{device}`;
      assert.match((await run(0, twice, 'rule fill FILE --from 2h')).lines.join('\n'), /history: 3, stored/);
      assert.match(
        (await run(2, `${head}where: velue\nto: /a`, 'rule try FILE --from 2h')).notes.join(),
        /r\.yaml:4:8/,
      );
      assert.match((await run(2, hot(1), 'rule try FILE --only p/a')).notes.join(), /--only needs --from/);
      assert.match((await run(2, hot(1), 'rule try FILE --from 2h --wait 1m')).notes.join(), /--wait cannot be used/);
      assert.match(
        (await run(0, product('c'), 'apply -f FILE')).notes.join(),
        /product\/p is about to break rule\/r: /,
      );
    } finally {
      await node.stop();
      rmSync(folder, { recursive: true });
    }
  });
});
