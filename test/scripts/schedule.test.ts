import assert from 'node:assert/strict';
import type { Gate, Need } from '../../scripts/gates/gate.ts';
import { mayStart, runStages } from '../../scripts/gates/schedule.ts';

const gate = (needs: Need): Gate => ({ name: needs, command: '', needs, limitSeconds: 1 });
const machine = { cores: 2, hasNamespaces: true };
const may = (needs: Need, running: readonly Need[], hasNamespaces = true): boolean =>
  mayStart(gate(needs), running.map(gate), { cores: 2, hasNamespaces });

describe('gates that run in parallel', () => {
  it('never share a loopback interface', () => {
    assert.deepEqual([may('loopback', ['loopback']), may('loopback', ['internet'])], [true, true]);
    assert.deepEqual([may('loopback', ['loopback'], false), may('loopback', ['internet'], false)], [false, false]);
    assert.equal(may('internet', ['internet']), false);
    assert.equal(may('core', ['internet'], false), true);
  });

  it('get one core each, except those that run in spare time', () => {
    assert.deepEqual([may('core', ['core', 'core']), may('core', ['all cores'])], [false, false]);
    assert.deepEqual([may('all cores', ['core']), may('all cores', ['spare time'])], [false, true]);
    assert.deepEqual(
      [may('spare time', ['core', 'core']), may('spare time', ['spare time', 'spare time'])],
      [true, false],
    );
  });

  it('allow one background gate, but not alongside one that needs all cores', () => {
    assert.deepEqual([may('background', ['core', 'core']), may('core', ['core', 'background'])], [true, true]);
    assert.deepEqual([may('background', ['all cores']), may('all cores', ['background'])], [false, false]);
    assert.deepEqual([may('background', ['background']), may('core', ['core', 'core', 'background'])], [false, false]);
  });

  it('run once each, and a later gate overtakes one that must wait', async () => {
    const started: string[] = [];
    const all = (['internet', 'internet', 'core', 'all cores'] as const).map(gate);
    await runStages([{ gates: all }], machine, async ({ name }) => started.push(name) > 0);
    assert.deepEqual(started, ['internet', 'core', 'internet', 'all cores']);
  });
});

describe('a gate that fails', () => {
  const named = (...names: string[]): Gate[] => names.map((name) => ({ ...gate('core'), name }));

  it('aborts the run immediately in a precondition stage, while another gate is still running', async () => {
    const started: string[] = [];
    const stages = [{ gates: named('format', 'types', 'lint'), isPrecondition: true }, { gates: named('fast') }];
    await runStages(stages, machine, ({ name }) => {
      started.push(name);
      return name === 'format' ? Promise.resolve(false) : new Promise(() => undefined);
    });
    assert.deepEqual(started, ['format', 'types']);
  });

  it('lets all others run in any other stage', async () => {
    const started: string[] = [];
    const stages = [{ gates: named('a', 'b', 'c') }, { gates: named('d') }];
    await runStages(stages, machine, async ({ name }) => started.push(name) > 1);
    assert.deepEqual(started, ['a', 'b', 'c', 'd']);
  });
});
