import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import type { ConnectionHandle } from '../../../src/io/sql/database-sockets.ts';
import { DatabasePool } from '../../../src/io/sql/database-pool.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

/** The statement `hang` gets no answer. */
function createPool(connectionsMax: number) {
  const clock = new Simulator({ seed: 1 });
  const handles: ConnectionHandle[] = [];
  const ran: string[] = [];
  const pool = new DatabasePool({
    clock,
    timeoutMs: 1000,
    connectionsMax,
    async connect(handle) {
      handles.push(handle);
      return {
        run(sql) {
          ran.push(sql);
          return sql === 'hang' ? new Promise(() => undefined) : Promise.resolve([sql]);
        },
        end: async () => void ran.push('end'),
      };
    },
  });
  const pass = async (timeMs: number): Promise<void> => {
    await setImmediate();
    clock.run(timeMs);
    await setImmediate();
  };
  return { pool, ran, pass, handles, areOpen: () => handles.map(({ destroyed }) => !destroyed) };
}

describe('a pool of database connections', () => {
  it('shares its connections, and closes idle ones', async () => {
    const { pool, pass, areOpen } = createPool(2);
    assert.deepEqual(await Promise.all(['a', 'b', 'c'].map((sql) => pool.run(sql, []))), [['a'], ['b'], ['c']]);
    assert.deepEqual(areOpen(), [true, true]);
    await pass(10_000);
    assert.deepEqual(areOpen(), [false, false]);
  });

  it('replaces a connection that was lost', async () => {
    const { pool, handles, areOpen } = createPool(1);
    await pool.run('a', []);
    handles[0]?.destroy();
    await pool.run('b', []);
    assert.deepEqual(areOpen(), [false, true]);
  });

  it('closes the connection of a call that times out, and serves the next call', async () => {
    const { pool, pass, areOpen } = createPool(1);
    const late = assert.rejects(pool.run('hang', []), { code: 'deadline-exceeded' });
    await pass(500);
    const next = pool.run('a', []);
    await pass(500);
    await late;
    assert.deepEqual([await next, areOpen()], [['a'], [false, true]]);
  });

  it('runs no queued call after it is closed', async () => {
    const { pool, pass, ran, areOpen } = createPool(1);
    const running = assert.rejects(pool.run('hang', []));
    const waiting = assert.rejects(pool.run('a', []), { code: 'stopped' });
    await pass(1);
    await pool.close();
    await pass(1000);
    await Promise.all([running, waiting]);
    assert.deepEqual([ran, areOpen()], [['hang'], [false]]);
  });
});
