import assert from 'node:assert/strict';
import { createNode } from '../../src/node/create-node.ts';
import { drawLabel, Programs } from './process-fixture.ts';

describe('the system clock', function suite() {
  this.timeout(60_000);
  let programs: Programs;

  beforeEach(() => {
    programs = new Programs();
  });
  afterEach(() => programs.stop());

  it('does not keep a process alive for the timers of a node', async () => {
    const program = programs.run(
      'idle',
      `import { NodeClock } from '../../src/io/nodejs/node-clock.ts';
      const clock = new NodeClock();
      clock.setTimer(clock.now() + 3_600_000, () => console.log('fired'));`,
    );
    assert.deepEqual([await program.exit(), program.out], [0, '']);
  });

  it('keeps a process alive until a request on a local bus times out', async () => {
    const program = programs.run(
      'local',
      `import { createLocalBus } from 'scalebus';
      const bus = createLocalBus();
      bus.respond('/never', () => new Promise(() => undefined));
      await bus.request('/never', 1, { timeoutMs: 300 }).catch(({ code }) => console.log(code));
      console.log('ended in order');`,
    );
    assert.deepEqual([await program.exit(), program.out], [0, 'deadline-exceeded\nended in order\n']);
  });

  it('keeps a process alive until the call of a guest whose node is down fails', async () => {
    const node = createNode({ port: 0, seeds: [], label: drawLabel() });
    await node.start();
    const program = programs.run(
      'guest',
      `import { connectGuest } from 'scalebus';
      const guest = await connectGuest({ addresses: ['${node.address}'] });
      console.log('connected');
      const stats = () => guest.stats().then(stats);
      await stats().catch(() => undefined);
      await guest.publish('/news', 'hello').catch(({ code }) => console.log(code));
      await guest.stop();
      console.log('ended in order');`,
    );
    await program.until(/connected/);
    await node.stop();
    assert.deepEqual([await program.exit(), program.out], [0, 'connected\nunavailable\nended in order\n']);
  });
});
