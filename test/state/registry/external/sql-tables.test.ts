import assert from 'node:assert/strict';
import { loadPostgresql, type SqlQuery } from '../../../../src/state/registry/external/sql/dialects.js';
import { SqlTables } from '../../../../src/state/registry/external/sql/sql-tables.js';

describe('the tables of an SQL registry', () => {
  const filled: SqlQuery = () => Promise.resolve({ rows: [[1]], count: 1 });
  const empty: SqlQuery = () => Promise.resolve({ rows: [], count: 0 });

  it('count as gone only by a question that began after they were seen', async () => {
    const tables = new SqlTables('shop', await loadPostgresql());
    const other = tables.prepare(filled);
    let count = 0;
    // The first answer is from before the tables were made, and arrives after another connection has seen them.
    await tables.prepare((sql) => ((count += 1) === 1 ? other.then(() => empty(sql)) : filled(sql)));
    await assert.rejects(tables.prepare(empty), /are gone/);
  });
});
