import assert from 'node:assert/strict';
import { Programs } from './process-fixture.ts';

describe('a node without a logger', function suite() {
  this.timeout(60_000);
  let programs: Programs;

  beforeEach(() => {
    programs = new Programs();
  });
  afterEach(() => programs.stop());

  it('prints the error of a handler once on stderr, with its stack, and nothing with logger: false', async () => {
    const program = programs.run(
      'throwing',
      `import { createNode } from 'scalebus';
      for (const options of [{ name: 'loud' }, { name: 'quiet', logger: false }]) {
        const node = createNode({ ...options, port: 0, seeds: [] });
        await node.start();
        node.bus.subscribe('/t', () => { throw new Error('no such sensor'); });
        for (let count = 0; count < 100; count += 1) node.bus.publish('/t', count);
        await node.stop();
      }`,
    );
    assert.deepEqual([await program.exit(), program.out], [0, '']);
    const lines = program.errors.split('\n').filter((line) => line.includes('no such sensor'));
    assert.equal(lines.length, 2);
    assert.match(program.errors, /^ +Error: no such sensor\n +at .*throwing/m);
    assert.match(lines[0] ?? '', /^scalebus loud: \d{4}-\S+Z error .+ catch the error in the handler .+topic=\/t/);
  });
});
