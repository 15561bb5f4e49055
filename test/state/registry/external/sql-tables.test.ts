import assert from 'node:assert/strict';
import { loadPostgresql, type SqlQuery } from '../../../../src/state/registry/external/sql/dialects.ts';
import { SqlTables } from '../../../../src/state/registry/external/sql/sql-tables.ts';

describe('the tables of an SQL registry', () => {
  const filled: SqlQuery = () => Promise.resolve({ rows: [[1]], count: 1 });
  const empty: SqlQuery = () => Promise.resolve({ rows: [], count: 0 });

  it('are considered dropped only by a query that started after they were seen', async () => {
    const tables = new SqlTables('shop', await loadPostgresql());
    const other = tables.prepare(filled);
    let count = 0;
    // The first answer is from before the tables were made, and arrives after another connection has seen them.
    await tables.prepare((sql) => ((count += 1) === 1 ? other.then(() => empty(sql)) : filled(sql)));
    await assert.rejects(tables.prepare(empty), /are gone/);
  });

  /** Commit 2 replaces `/a`, and commit 3 adds `/b`. Both end while a statement begins, and that one sees only the later of them. */
  function tearOneStatement(): SqlQuery {
    const [old, second, third] = [
      [1, '/a', 'old', 1, null],
      [2, '/a', 'new', 1, null],
      [3, '/b', 'b', 3, null],
    ];
    let revision = 1;
    return async (sql, values = []) => {
      const isTorn = revision === 1 && sql.includes('UNION');
      if (isTorn) revision = 3;
      const head = [revision, null, null, null, null];
      const [after, last] = values.slice(-2).map(Number);
      const changes = (isTorn ? [old, third] : [old, second, third]).filter(
        ([own]) => Number(own) > Number(after) && Number(own) <= Number(last),
      );
      if (sql.includes('shop_keys')) return { rows: [isTorn ? old : second, third, head], count: 0 };
      return { rows: sql.includes('shop_changes') ? [...changes, head] : [head], count: 0 };
    };
  }

  it('skip no change if a statement sees a commit without the one before it', async () => {
    const [tables, query] = [new SqlTables('shop', await loadPostgresql()), tearOneStatement()];
    const paths: string[] = [];
    for (let after = 0; after < 3;) {
      const { end, history } = await tables.history(query, after);
      for (const { changes } of history) paths.push(...changes.map(({ path }) => path));
      after = end;
    }
    assert.deepEqual(paths, ['/a', '/a', '/b']);
  });

  it('list the keys of their revision after such a statement', async () => {
    const { revision, entries } = await new SqlTables('shop', await loadPostgresql()).list(tearOneStatement(), '/');
    assert.deepEqual([revision, ...entries.map(({ value }) => value)], [3, 'new', 'b']);
  });
});
