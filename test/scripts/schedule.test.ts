import assert from 'node:assert/strict';
import type { Gate, Need } from '../../scripts/gates/list.js';
import { mayStart, runSideBySide } from '../../scripts/gates/schedule.js';

const gate = (needs: Need): Gate => ({ name: needs, command: '', needs });
const may = (needs: Need, running: readonly Need[], hasNamespaces = true): boolean =>
  mayStart(gate(needs), running.map(gate), { cores: 2, hasNamespaces });

describe('gates side by side', () => {
  it('never share a loopback interface', () => {
    assert.deepEqual([may('loopback', ['loopback']), may('loopback', ['internet'])], [true, true]);
    assert.deepEqual([may('loopback', ['loopback'], false), may('loopback', ['internet'], false)], [false, false]);
    assert.equal(may('internet', ['internet']), false);
    assert.equal(may('core', ['internet'], false), true);
  });

  it('have a core each, apart from those in spare time', () => {
    assert.deepEqual([may('core', ['core', 'core']), may('core', ['all cores'])], [false, false]);
    assert.deepEqual([may('all cores', ['core']), may('all cores', ['spare time'])], [false, true]);
    assert.deepEqual(
      [may('spare time', ['core', 'core']), may('spare time', ['spare time', 'spare time'])],
      [true, false],
    );
  });

  it('let one gate compute in the background, but not beside one that needs all cores', () => {
    assert.deepEqual([may('background', ['core', 'core']), may('core', ['core', 'background'])], [true, true]);
    assert.deepEqual([may('background', ['all cores']), may('all cores', ['background'])], [false, false]);
    assert.deepEqual([may('background', ['background']), may('core', ['core', 'core', 'background'])], [false, false]);
  });

  it('run once each, and a later one passes one that must wait', async () => {
    const started: string[] = [];
    const all = (['internet', 'internet', 'core', 'all cores'] as const).map(gate);
    await runSideBySide(all, { cores: 2, hasNamespaces: true }, async ({ name }) => void started.push(name));
    assert.deepEqual(started, ['internet', 'core', 'internet', 'all cores']);
  });
});
