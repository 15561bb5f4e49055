import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { Crew, stallPlaces } from '../../bench/membership/crew.ts';
import { buildTimeoutMs, compileProgram, createModuleFolder } from './built-package.ts';

/** Short forms of `npm run bench -- membership stalls`, which measures the times. `stalls.test.ts` checks them on a simulated clock. */
describe('nodes in separate processes', function processes() {
  this.timeout(60_000);
  let crew: Crew;
  let folder: string;

  before(function build() {
    this.timeout(buildTimeoutMs);
    folder = createModuleFolder();
  });

  // Starting processes takes longer than what is done to them; the case that kills one comes last.
  before(async () => {
    crew = await Crew.start(5, await compileProgram('bench/membership/crew-member.ts', folder));
    for (const name of crew.names) crew.tell(name, { kind: 'watch', subject: name });
    // A process that is stopped before it has read this command would not report the pause.
    await crew.until(() => crew.all('watching').length === crew.names.length, 'all to watch their pauses', 20_000);
  });

  beforeEach(() => crew.begin());

  after(() => crew.stop());
  after(() => rmSync(folder, { recursive: true }));

  it('know all existing members as soon as start resolves', () => {
    const seen = crew.members.map((member) => member.atStart.length);
    assert.deepEqual(seen, [1, 2, 3, 4, 5]);
  });

  it('keep a node that was paused for five seconds, and see it alive again', async () => {
    const third = crew.get('p3');
    const stoppedAt = Date.now();
    third.child.kill('SIGSTOP');
    await crew.until(() => countSuspecting(crew, 'p3') === 4, 'all others to suspect it', 20_000);
    await crew.reach(stoppedAt + 5000);
    const resumedAt = Date.now();
    third.child.kill('SIGCONT');
    await crew.until(() => crew.agrees() && stoodMs(crew, 'p3') > 0, 'all others to have it back', 20_000);
    process.stdout.write(`      back ${Date.now() - resumedAt} ms after SIGCONT\n`);
    // A busy machine may stop it for longer than this test does. Then only the first five seconds count.
    const keptUntil = stoodMs(crew, 'p3') < 5200 ? Infinity : stoppedAt + 5000;
    assert.deepEqual(
      crew.seen('failed', 'p3').filter(({ atMs }) => atMs <= keptUntil),
      [],
    );
    assert.deepEqual(await accusedBesides(crew, 'p3'), []);
  });

  it('readmit a node that was blocked for ten seconds, with its epoch, subscription and service', async () => {
    const third = crew.get('p3');
    const others = crew.names.filter((name) => name !== 'p3');
    const blockedAt = Date.now();
    crew.tell('p3', { kind: 'stall', subject: 'p3', stallMs: 10_000, where: 'timer' });
    // The simulation holds four seconds; here the machine's own delays come on top.
    await crew.until(() => countSuspecting(crew, 'p3') === 4, 'all others to suspect it', 10_000);
    const suspectMs = Date.now() - blockedAt;
    await crew.until(() => crew.seen('woke', 'p3').length > 0, 'it to wake', 30_000);
    const wokeAt = crew.seen('woke', 'p3')[0]?.atMs ?? 0;
    assert.ok(wokeAt - blockedAt >= 9900, 'it was blocked');
    const mark = crew.reports.length;
    await crew.until(() => crew.agrees(), 'everyone alive everywhere', 20_000);
    const backMs = Date.now() - wokeAt;
    assert.ok(others.every((name) => crew.isThereFor(name, third)));

    // No node subscribes or registers again.
    let asks = 0;
    const isServed = (): boolean => {
      if ((asks += 1) % 20 === 1) {
        crew.tell('p1', { kind: 'publish', subject: 'p3', text: `after ${asks}` });
        crew.tell('p1', { kind: 'call', subject: 'p3', text: `ask ${asks}` });
      }
      const got = crew.seen('got', 'p1', mark).some(({ observer }) => observer === 'p3');
      return got && crew.seen('answered', 'p3', mark).length > 0;
    };
    await crew.until(isServed, 'an event and a call to reach it', 20_000);
    const failed = crew.seen('failed', 'p3');
    const earliestMs = Math.min(...failed.map(({ atMs }) => atMs - blockedAt));
    process.stdout.write(
      `      suspect everywhere after ${suspectMs} ms, failed ${failed.length} times (first after ${earliestMs} ms), ` +
        `back ${backMs} ms after waking, served after ${Date.now() - wokeAt} ms\n`,
    );
    assert.ok(earliestMs >= 4200, `failed after ${earliestMs} ms`);
    assert.equal(new Set([...crew.seen('alive', 'p3'), ...failed].map(({ epoch }) => epoch)).size, 1);
    assert.deepEqual(await accusedBesides(crew, 'p3'), []);
  });

  it('remove no member when their event loops stall', async () => {
    let stalls = 0;
    for (let round = 0; round < 5; round += 1) {
      const durations = [50, 200, 800, 2500];
      for (const [index, name] of crew.names.slice(0, 4).entries()) {
        const stallMs = durations[(index + round) % 4] ?? 50;
        const where = stallPlaces[(index + round) % 3] ?? 'io';
        crew.tell(name, { kind: 'stall', subject: name, stallMs, where });
        stalls += 1;
      }
      await crew.reach(Date.now() + 3000);
    }
    await crew.until(() => crew.all('woke').length >= stalls, 'all stalls to end', 20_000);
    await crew.until(() => crew.agrees(), 'everyone alive everywhere', 20_000);
    process.stdout.write(
      `      ${stalls} stalls, ${crew.all('suspect').length} suspicions, ${crew.all('failed').length} failures\n`,
    );
    assert.equal(crew.all('woke').length, stalls);
    assert.deepEqual(crew.all('failed'), []);
  });

  it('detect a killed node', async () => {
    const killedAt = await crew.kill('p2');
    await crew.until(() => crew.seen('failed', 'p2').length === 4, 'all others to remove it', 20_000);
    const after = (kind: string): readonly number[] => crew.seen(kind, 'p2').map(({ atMs }) => atMs - killedAt);
    const [first, suspected] = [Math.min(...after('failed')), Math.min(...after('suspect'))];
    process.stdout.write(
      `      suspect after ${suspected} ms, first removal after ${first} ms, all survivors after ${Math.max(...after('failed'))} ms\n`,
    );
    assert.deepEqual(
      crew.all('failed').filter(({ subject }) => subject !== 'p2'),
      [],
    );
  });
});

function countSuspecting(crew: Crew, name: string): number {
  return new Set(crew.seen('suspect', name).map(({ observer }) => observer)).size;
}

/** How long a process stood still in this test, by its own clock. */
function stoodMs(crew: Crew, name: string): number {
  return crew.seen('stood', name).reduce((sum, { text }) => sum + Number(text), 0);
}

/** Who was removed besides the named process, or was suspected although it did not stand still. A busy machine stops any process at times. */
async function accusedBesides(crew: Crew, name: string): Promise<readonly string[]> {
  const [suspected, from] = [crew.all('suspect'), crew.reports.length];
  // A process reports a pause after its end, and before its second answer at the latest.
  for (const round of [1, 2]) {
    for (const subject of crew.names) crew.tell(subject, { kind: 'usage', subject });
    await crew.until(() => crew.all('usage', from).length === round * crew.names.length, 'all to answer', 20_000);
  }
  const wrong = suspected.filter(({ subject }) => stoodMs(crew, subject) === 0);
  const accusations = [...wrong, ...crew.all('failed')].filter(({ subject }) => subject !== name);
  return accusations.map(({ observer, kind, subject }) => `${observer}: ${kind} ${subject}`);
}
