/** `scalebus/testing` in the test runners of users, and on each supported Node.js. */
import assert from 'node:assert/strict';
import { drawLabel, rootFolder } from '../integration/process-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { installedFolder, installTimeoutMs, packInto, UserFolder } from './user-folder.ts';

type Format = 'mjs' | 'cjs';

const load = (format: Format, names: string, from: string): string =>
  format === 'mjs'
    ? `import { ${names} } from '${from}';`
    : `const { ${names.replace(' as ', ': ')} } = require('${from}');`;

/** A service with a real timer, which charges again when its caller repeats a call. */
const shop = (format: Format): string => `${load(format, 'setTimeout as sleep', 'node:timers/promises')}
${load(format, 'call, defineService', 'scalebus')}
${load(format, 'exploreFaults', 'scalebus/testing')}
const shop = defineService('shop', { version: '1.0.0', methods: { pay: call() } });
function explore(hasKey, options, seen = []) {
  return exploreFaults((world) => {
    const charges = [];
    const bank = world.external('bank', { charge: (id) => void (hasKey && charges.includes(id) ? 0 : charges.push(id)) });
    const pay = async (id) => {
      await sleep(50 * Math.random());
      seen.push(Date.now(), crypto.randomUUID());
      await bank.charge(id);
    };
    const step = (client, id) => client.rpc.client(shop).pay(id).catch(() => client.rpc.client(shop).pay(id));
    const serve = (node) => node.rpc.register(shop, { pay });
    return { nodes: { a: serve, b: serve }, step, always: () => new Set(charges).size === charges.length };
  }, { settle: '15s', steps: 3, ...options });
}
`;

const tests = (fake: string, real: string): string => `
const failure = (promise) => promise.then(() => 'no failure', (error) => error.message);
it('tells the story', async () => assert.match(await failure(explore(false)), /1 step and 1 fault[^]*is done.*shop\\.test\\..js:12\\)[^]*replay: /));
it('runs two searches at once, and leaves nothing', async () => {
  const [before, one, two] = [[Date, Date.now, Math.random], [], []];
  assert.deepEqual(...(await Promise.all([explore(true, { seeds: 3 }, one), explore(true, { seeds: 3 }, two)])));
  assert.deepEqual(one, two);
  assert.equal(new Date(one[0]).toISOString().slice(0, 13), '2026-01-01T00');
  assert.deepEqual([Date, Date.now, Math.random], before);
});
it('names real I/O and unhandled rejections, and lets a program print', async () => {
  const run = (a) => failure(exploreFaults(() => ({ nodes: { a } }), { seeds: 0 }));
  assert.match(await run(() => fetch('http://127.0.0.1:7799')), /^a uses a connection to 127.0.0.1:7799/);
  assert.match(await run(() => void sleep(5).then(() => JSON.parse('{'))), /nothing handles an error/);
  assert.equal(await run(() => console.log('printed by a node')), 'no failure');
});
it('stops real nodes under fake timers, and refuses to simulate there', async () => {
  const label = '${drawLabel()}';
  const one = createNode({ label, port: 0, seeds: [], registry: true, data: label });
  await one.start();
  const two = createNode({ label, port: 0, seeds: [one.address], joinTimeoutMs: ${joinTimeoutMs} });
  await two.start();
  await two.registry.put('/a', 'b');
  ${fake};
  try {
    await two.stop();
    await one.stop();
    assert.match(await failure(explore(true)), /end the fake timers/);
  } finally {
    ${real};
  }
});
`;

const nodeTimers = ['mock.timers.enable()', 'mock.timers.reset()'] as const;
const runners = [
  [
    'Vitest',
    'mjs',
    "import { it, vi } from 'vitest';",
    ['vi.useFakeTimers()', 'vi.useRealTimers()'],
    'npx vitest run --testTimeout 240000',
    /Tests +4 passed/,
  ],
  [
    'Jest',
    'cjs',
    '',
    ['jest.useFakeTimers()', 'jest.useRealTimers()'],
    "npx jest --testTimeout 240000 --testMatch '**/*.cjs' --",
    /Tests: +4 passed/,
  ],
  [
    'mocha',
    'cjs',
    "const { mock } = require('node:test');",
    nodeTimers,
    `'${rootFolder}node_modules/.bin/mocha' --timeout 240000`,
    /4 passing/,
  ],
  ['node:test', 'mjs', "import { it, mock } from 'node:test';", nodeTimers, 'node --test', /pass 4\n. fail 0/],
] as const;

describe('a simulation of the package', function simulation() {
  this.timeout(installTimeoutMs);

  describe('in a test runner', () => {
    let folder: UserFolder | undefined;

    before(async function install() {
      // Vitest and Jest bring three hundred packages that nothing else here needs.
      if (process.env['CI'] !== 'true') this.skip();
      folder = new UserFolder();
      await folder.type(`npm install ${await packInto(folder)} jest@30 vitest@4`);
      await folder.isolate();
    });
    after(async () => {
      await folder?.stop();
      folder?.remove();
    });

    for (const [name, format, head, [fake, real], command, passed] of runners) {
      it(`works in ${name}`, async () => {
        assert.ok(folder !== undefined);
        const file = `${name.replace(':', '-')}/shop.test.${format}`;
        const imports = [load(format, 'strict as assert', 'node:assert'), load(format, 'createNode', 'scalebus'), head];
        folder.write(file, shop(format) + imports.join('\n') + tests(fake, real));
        assert.match(await folder.type(`env NO_COLOR=1 ${command} ${file} 2>&1`), passed);
      });
    }
  });

  it('produces the same run 100 times, in two processes, and lets them exit', async () => {
    const folder = await installedFolder();
    const replay =
      'seed 7, step 1 at 0, step 2 at 20, step 3 at 900, kill a at 30 for 500, pause b at 910 for 2000, power * at 4000 for 100';
    folder.write(
      'repeat.mjs',
      `${shop('mjs')}
      const runs = new Set();
      for (let run = 0; run < 100; run += 1) {
        const seen = [];
        runs.add(JSON.stringify([await explore(true, { replay: '${replay}', settle: '5s' }, seen), seen]));
      }
      console.log(runs.size, ...runs, await explore(true, { seeds: 5 }), await explore(false).catch((error) => error.message));`,
    );
    const [first, second] = await Promise.all([folder.type('node repeat.mjs'), folder.type('node repeat.mjs')]);
    assert.match(first, /^1 \[\{"runs":1,"faults":3,[^]*replay: /);
    assert.equal(second, first);
  });
});
