import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, type CancelTimer, type Clock, toWallMs } from '../../../../src/base/clock.ts';
import { readField } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { RuleRunner } from '../../../../src/features/rules/rule-runner.ts';
import { nodeRunners } from '../../../../src/features/rules/cluster/node-runners.ts';
import type { BusApi, BusEvent } from '../../../../src/cluster/bus/api.ts';
import { yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { readNamedBlock } from '../../../docs/snippets.ts';
import { LocalRule, withTable } from './local-rule.ts';
import { placementOf } from '../../../../src/state/placement/feature.ts';

interface Row {
  readonly atMs: number;
  readonly event: string;
  readonly output: string;
}

type Heard = Pick<BusEvent, 'topic' | 'value' | 'source'> & { readonly atMs: number; readonly id: string | undefined };

const seed = Number(process.env['SCALEBUS_TEST_SEED'] ?? 1);
const midnightMs = Date.parse('2026-01-05T00:00:00Z');
const page = 'docs/reference/rule-recipes.md';
const examples = readFileSync(page, 'utf8')
  .split(/^##+ /m)
  .filter((text) => text.includes('```yaml'))
  .map((text) => ({
    title: text.slice(0, text.indexOf('\n')),
    rule: readNamedBlock(page, /```yaml name=(\S+)/.exec(text)?.[1] ?? ''),
    table: text.includes('table: limits.csv') ? readNamedBlock(page, 'limits') : 'id',
    rows: Array.from(
      text.replaceAll('`', '').matchAll(/^\| ([\d:]{8}) \|(.*)\|(.*)\|$/gm),
      ([, time = '', event = '', output = '']) => ({
        atMs: midnightMs + 1000 * time.split(':').reduce((sum, part) => 60 * sum + Number(part), 0),
        event: event.trim(),
        output: output.trim(),
      }),
    ),
  }));

describe('the rules of the guide', () => {
  it('are twelve', () => assert.equal(examples.filter(({ rows }) => rows.length > 2).length, 12));

  for (const example of examples) {
    const { title, rule, table, rows } = example;
    const effects = rows.filter(({ output }, index) => output !== '' && rows[index - 1]?.atMs !== rows[index]?.atMs);

    it(`${title}: produces the outputs in its table`, async () => {
      const local = await LocalRule.start(rule, { table });
      const heard = listen(local.bus, local.simulator);
      for (const row of rows) {
        await local.pass(row.atMs - local.simulator.wallMs());
        void send(local.bus, row);
      }
      await local.pass(10_000);
      compare(heard, rows, 0);
    });

    it(`${title}: produces them also when the owner is killed before an effect${example === examples[0] ? '' : ' @slow'}`, async () => {
      for (const row of effects) await runInCluster(example, row, 'before');
    });

    if (!rule.includes('each:')) continue;
    it(`${title}: repeats an output with its id when the owner is killed during the action`, async () => {
      const { heard, killed } = await runInCluster(example, effects[0], 'during');
      // An output of another key may come first, from an owner that lives on.
      const first = heard.find(({ source }) => source === killed);
      const again = heard.find(({ id, source }) => id === first?.id && source !== killed);
      assert.ok(again?.id !== undefined);
      assert.deepEqual(again.value, first?.value);
    });
  }
});

async function runInCluster(
  { rule, table, rows }: (typeof examples)[number],
  fatal: Row | undefined,
  when: string,
): Promise<{ heard: Heard[]; killed: string }> {
  const cluster = new SimCluster(seed, ['a', 'b', 'c', 'desk']);
  const nodes = await cluster.startAll();
  const time = new SkippingTime(cluster);
  const compiled = yamlToRules(rule, cluster.simulator);
  for (const node of nodes.slice(0, 3)) {
    const { host: own } = nodeRunners(node);
    const host = { ...own, ...withTable(table), cluster: async () => ({ ...(await own.cluster()), slots: 2 }) };
    await new RuleRunner(
      { bus: node.bus, clock: time.wrap(node.parts.clock), logger: silentLogger, host },
      compiled,
    ).start();
  }
  await cluster.pass(1500);
  const { bus } = cluster.node('desk');
  const heard = listen(bus, time.wrap(cluster.simulator));
  const placement = await placementOf(cluster.node('a'));
  const key = keyOf(rule, rows[0]?.event ?? '');
  const killed = placement.explain(compiled[0]?.role?.name ?? '', key).owner ?? 'a';
  const kill = (): void => cluster.kill(killed, 'reset');
  for (const row of rows) {
    if (row === fatal && when === 'before') {
      // An event that is sent to a dead node is lost, so the publisher gets a moment to notice.
      await time.passUntil(row.atMs - 100);
      kill();
    }
    await time.passUntil(row.atMs);
    void send(bus, row);
    if (row !== fatal || when === 'before') continue;
    await cluster.until(() => heard.some(({ source }) => source === killed));
    kill();
    await cluster.pass(50);
  }
  await cluster.pass(2000);
  compare(
    heard.filter(({ id }, index) => id === undefined || heard.findIndex((one) => one.id === id) === index),
    rows,
    1500,
  );
  return { heard, killed };
}

function keyOf(rule: string, event: string): string {
  return (rule.includes('each: product') ? /^(\S+) / : /\/(\w+) /).exec(event)?.[1] ?? '';
}

function listen(bus: BusApi, clock: Clock): Heard[] {
  const heard: Heard[] = [];
  const hear = ({ topic, value, source, headers }: BusEvent): number =>
    heard.push({ topic, value, source, atMs: clock.wallMs(), id: headers['rule-id'] });
  bus.subscribe(['/alarm/*/*', '/average,rise,changed,over,energy/**'], hear);
  bus.respond('/device/*/*/command/*', hear);
  return heard;
}

async function send(bus: BusApi, { event }: Row): Promise<void> {
  if (event === '') return;
  const [name, value] = parse(event);
  if (name.startsWith('/')) await bus.request(name, value);
  else bus.publish(`/device/${name}/message/property/report`, { properties: value });
}

function parse(cell: string): [string, object] {
  const [name = '', json = ''] = cell.split(' ');
  return [name, JSON.parse(json) as object];
}

/** Only the outputs of one topic have an order. */
function compare(heard: readonly Heard[], rows: readonly Row[], lateMsMax: number): void {
  const left = [...heard];
  for (const { atMs, output } of rows.filter((row) => row.output !== '')) {
    const [topic, fields] = parse(output);
    const got = left.find((one) => one.topic === topic) ?? assert.fail(`missing: ${output}`);
    left.splice(left.indexOf(got), 1);
    for (const [name, wanted] of Object.entries(fields)) {
      const value = readField(got.value, name);
      // The network changes `elapsedMs` by a millisecond.
      assert.equal(typeof value === 'number' ? Number(value.toFixed(2)) : value, wanted, output);
    }
    assert.ok(got.atMs >= atMs && got.atMs <= atMs + lateMsMax, `${output} is ${got.atMs - atMs} ms late`);
  }
  assert.deepEqual(left, []);
}

/** Clocks for rules that skip the hours between two rows. Simulating the gossip of those hours would take minutes. */
class SkippingTime {
  readonly #cluster: SimCluster;
  readonly #timers = new Set<() => void>();
  #skippedMs = 0;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  wrap(clock: Clock): Clock {
    return {
      now: () => after(clock.now(), this.#skippedMs),
      wallMs: () => toWallMs(clock.wallMs() + this.#skippedMs),
      afterTurn: (run) => clock.afterTurn(run),
      setTimer: (at, fire) => {
        let cancel: CancelTimer | undefined;
        const set = (): void => {
          cancel?.();
          cancel = clock.setTimer(after(at, -this.#skippedMs), () => {
            if (this.#timers.delete(set)) fire();
          });
        };
        this.#timers.add(set);
        set();
        return () => void this.#timers.delete(set);
      },
    };
  }

  async passUntil(wallMs: number): Promise<void> {
    const leftMs = (): number => Math.max(0, wallMs - this.#cluster.simulator.wallMs() - this.#skippedMs);
    await this.#cluster.pass(Math.min(1500, leftMs()));
    this.#skippedMs += Math.max(0, leftMs() - 50);
    for (const set of this.#timers) set();
    await this.#cluster.pass(leftMs());
  }
}
