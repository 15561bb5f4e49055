import assert from 'node:assert/strict';
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { builtEntryUrl, createModuleFolder } from './built-package.ts';
import { drawLabel, eventually, type Program, Programs, rootFolder } from './process-fixture.ts';

describe('the demo', function demo() {
  this.timeout(240_000);
  let programs: Programs;
  /** Has a copy of the demo that uses the built package. The first test runs it from the source, as `npm start` does. */
  let copy: string;

  before(() => {
    copy = createModuleFolder();
    cpSync(join(rootFolder, 'examples/demo'), copy, { recursive: true });
    for (const name of readdirSync(copy).filter((one) => one.endsWith('.ts'))) {
      const code = readFileSync(join(copy, name), 'utf8');
      writeFileSync(
        join(copy, name),
        code.replaceAll("from 'scalebus'", () => `from '${builtEntryUrl()}'`),
      );
    }
  });
  after(() => rmSync(copy, { recursive: true }));
  beforeEach(() => {
    programs = new Programs();
  });
  afterEach(() => programs.stop());

  it('--once sees reports, alarms and acknowledged commands cross nodes, says so in JSON and ends with 0', async () => {
    const program = startDemo('examples/demo');
    assert.equal(await program.exit(200_000), 0, program.out + program.errors);
    const summary = JSON.parse(program.out) as Record<string, unknown>;
    assert.equal(summary['ok'], true);
    assert.ok(Number(summary['reports']) >= 100 && Number(summary['alarms']) >= 5);
    assert.ok(Number(summary['acknowledged']) >= 5);
    assert.deepEqual(summary['members'], ['gateway alive', 'observer alive', 'rules alive']);
  });

  it('survives a kill -9 of gateway and rules: both come back and the goal is still reached', async () => {
    const program = startDemo(copy);
    for (const name of ['gateway', 'rules']) {
      await eventually(`${name} is up`, () => starts(program, name).length === 1, startMaxMs);
      const [pid] = starts(program, name);
      assert.ok(pid);
      process.kill(pid, 'SIGKILL');
    }
    assert.equal(await program.exit(200_000), 0, program.out + program.errors);
    for (const name of ['gateway', 'rules']) assert.equal(starts(program, name).length, 2, program.errors);
    assert.equal((JSON.parse(program.out) as Record<string, unknown>)['ok'], true);
  });

  it('--once does not report success if it is interrupted before its goal', async () => {
    const program = startDemo(copy);
    await eventually('the observer is up', () => starts(program, 'observer').length === 1, startMaxMs);
    program.kill('SIGTERM');
    await program.exit();
    assert.partialDeepStrictEqual(JSON.parse(program.out), { ok: false, reason: 'interrupted' });
  });

  it('prints the address of a console that shows it, and leaves no process behind when it is interrupted', async () => {
    const program = startDemo(copy);
    await eventually('the observer is up', () => starts(program, 'observer').length === 1, startMaxMs);
    await eventually(
      'the console shows nodes, devices, rules and the history',
      async () => {
        const [, url, token] = /console at (\S+)#token=(\w+)\n/.exec(program.errors) ?? [];
        if (url === undefined) return false;
        const texts = await Promise.all(
          ['overview', 'devices', 'resources', 'readings'].map(async (path) =>
            (await fetch(`${url}api/${path}`, { headers: { authorization: `Bearer ${token}` } })).text(),
          ),
        );
        return /"gateway".*"online".*rule\/fan-on.*"temperature".*completeUntilMs/s.test(texts.join());
      },
      startMaxMs,
    );
    program.kill('SIGINT');
    assert.equal(await program.exit(), 0);
    for (const name of ['gateway', 'rules', 'observer']) {
      for (const pid of starts(program, name)) assert.throws(() => process.kill(pid, 0), { code: 'ESRCH' });
    }
  });

  /** Uses its own cluster, because another demo may run on this machine. */
  function startDemo(folder: string): Program {
    return programs.runFile('demo', [join(folder, 'main.ts'), '--once'], { DEMO_LABEL: drawLabel() });
  }
});

/** Three processes that compile their files take long on a busy machine. */
const startMaxMs = 90_000;

/** Process ids that a node of the demo has had, in order. */
function starts(program: Program, name: string): number[] {
  return [...program.errors.matchAll(new RegExp(`^${name} is up \\(process (\\d+)\\)$`, 'gm'))].map((match) =>
    Number(match[1]),
  );
}
