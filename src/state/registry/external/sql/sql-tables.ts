import { ClusterError, readField } from '../../../../base/errors.ts';
import { textToBytes } from '../../../../base/text.ts';
import type { CommitPlan } from '../../machine/commit-plan.ts';
import type { RegistryChange, RegistryEntry, RegistryListing } from '../../api/registry-backend.ts';
import type { HistoryPage } from '../followers.ts';
import type { SqlDialect, SqlQuery, SqlValue } from './dialects.ts';

const format = 1;
const retainedRevisions = 10_000;
const pageRevisionsMax = 128;
/** The columns of both `keys` and `changes`. In `changes`, a NULL `value` (`row[2]`) means that the key was deleted. */
const columns = 'revision, path, value, created, session_id';
const revisionRange = 'revision > ? AND revision <= ?';

/**
 * The SQL statements with which the SQL backend of the registry reads and writes its tables
 * (docs/reference/formats.md). `keys` has the current entries, and `changes` the recent commits, which watches poll.
 * The single row of `head` has the current revision, which is the number of the last commit.
 */
export class SqlTables {
  readonly #prefix: string;
  readonly #dialect: SqlDialect;
  /**
   * Number of revisions in the next history page. It drops to 1 after a failed read, and doubles after a successful
   * one.
   */
  #pageRevisions = pageRevisionsMax;
  /** Whether this node has ever found the tables. If so, it never creates them again. */
  #hasSeenTables = false;

  /** `prefix` MUST be validated, because it is interpolated into statements. */
  constructor(prefix: string, dialect: SqlDialect) {
    this.#prefix = prefix;
    this.#dialect = dialect;
  }

  /**
   * Creates the tables if they are missing and this node has never seen them. If they exist, no CREATE permission is
   * needed.
   */
  async prepare(query: SqlQuery): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      // Read the flag before the query. Another connection of this node may create the tables and set the flag
      // meanwhile, and this query's outdated "missing" would then look as if the tables had been dropped.
      const wereSeen = this.#hasSeenTables;
      const found = await this.#findFormat(query);
      this.#hasSeenTables ||= found !== undefined;
      if (found === format) return;
      if (found !== undefined) {
        throw new ClusterError('incompatible', `the tables ${this.#prefix}_* have format ${found}; update scalebus`);
      }
      // New tables would restart the revisions at 0, and so reissue fencing tokens.
      if (wereSeen) {
        const text = `the tables ${this.#prefix}_* are gone; restore them, or restart all nodes to begin with empty ones`;
        throw new ClusterError('unavailable', text);
      }
      // Nodes that start concurrently can collide once on each of the five statements of `#create`, so retry a few
      // times.
      await this.#create(query).catch((error: unknown) => {
        if (attempt > 6) throw error;
      });
    }
  }

  /**
   * Locks the head row, which every writer needs, and returns the revision. Commits therefore become visible in
   * revision order, and no reader can skip one.
   */
  async lockRevision(query: SqlQuery): Promise<number> {
    return Number((await query(`SELECT revision FROM ${this.#prefix}_head WHERE id = 1 FOR UPDATE`)).rows[0]?.[0]);
  }

  /**
   * Reads keys by path. A writer passes `NULL` to omit the values. It holds the write lock, and if its process were
   * paused, the server would block on sending it a large result, and no other node could write meanwhile.
   */
  async read(
    query: SqlQuery,
    paths: readonly string[],
    valueExpression: 'value' | 'NULL',
  ): Promise<Map<string, RegistryEntry>> {
    const select = `SELECT ${columns.replace('value', valueExpression)} FROM ${this.#prefix}_keys WHERE path IN`;
    const found = new Map<string, RegistryEntry>();
    for (const part of splitRows(paths.map((path) => [path]))) {
      const { rows } = await query(`${select} ${placeholders(part)}`, part.flat());
      for (const entry of rows.map(rowToEntry)) found.set(entry.path, entry);
    }
    return found;
  }

  async list(query: SqlQuery, path: string): Promise<RegistryListing> {
    const stem = path === '/' ? '' : path;
    // `0` is the character after the slash, so it ends the range of the subtree.
    const [within, paths] = ['(path = ? OR (path >= ? AND path < ?))', [path, `${stem}/`, `${stem}0`]];
    const visibleRevision = await this.#readVisibleRevision(query);
    const { revision, rows } = await this.#selectWithRevision(query, `keys WHERE ${within}`, paths);
    const entries = new Map(rows.map(rowToEntry).map((entry) => [entry.path, entry]));
    // The result may miss commits after `visibleRevision` (see `#readVisibleRevision`), so apply those from the table
    // `changes`.
    if (revision > visibleRevision) {
      const recentChanges = await this.#selectWithRevision(query, `changes WHERE ${within} AND ${revisionRange}`, [
        ...paths,
        visibleRevision,
        revision,
      ]);
      for (const row of recentChanges.rows.toSorted(([left], [right]) => Number(left) - Number(right))) {
        const entry = rowToEntry(row);
        if (row[2] === null) entries.delete(entry.path);
        else entries.set(entry.path, entry);
      }
    }
    return { revision, entries: [...entries.values()] };
  }

  async history(query: SqlQuery, after: number): Promise<HistoryPage> {
    const visibleRevision = await this.#readVisibleRevision(query);
    if (visibleRevision <= after) {
      return { start: visibleRevision - retainedRevisions, end: visibleRevision, hasMore: false, history: [] };
    }
    const count = this.#pageRevisions;
    const end = Math.min(visibleRevision, after + count);
    // If this page is too large for the deadline, the next attempt reads only one revision.
    this.#pageRevisions = 1;
    const { revision, rows } = await this.#selectWithRevision(query, `changes WHERE ${revisionRange}`, [after, end]);
    this.#pageRevisions = Math.min(pageRevisionsMax, 2 * count);
    const history = Array.from({ length: end - after }, (_, index) => ({
      revision: after + index + 1,
      changes: new Array<RegistryChange>(),
    }));
    for (const row of rows) {
      const entry = rowToEntry(row);
      const change: RegistryChange = row[2] === null ? { type: 'delete', path: entry.path } : { type: 'put', ...entry };
      history[entry.revision - after - 1]?.changes.push(change);
    }
    return { start: revision - retainedRevisions, end, hasMore: end < revision, history };
  }

  async write(query: SqlQuery, { revision, history, keys }: CommitPlan): Promise<void> {
    if (history.length === 0) return;
    const prefix = this.#prefix;
    for (const part of splitRows([...keys.keys()].map((path) => [path]))) {
      await query(`DELETE FROM ${prefix}_keys WHERE path IN ${placeholders(part)}`, part.flat());
    }
    const changes = history.flatMap((commit) =>
      commit.changes.map((change) =>
        change.type === 'put' ? entryToRow(change) : [commit.revision, change.path, null, null, null],
      ),
    );
    const entries = [...keys.values()].filter((entry) => entry !== undefined).map(entryToRow);
    for (const [table, rows] of Object.entries({ keys: entries, changes })) {
      for (const part of splitRows(rows)) {
        await query(`INSERT INTO ${prefix}_${table} (${columns}) VALUES ${part.map(placeholders).join()}`, part.flat());
      }
    }
    await query(`UPDATE ${prefix}_head SET revision = ? WHERE id = 1`, [revision]);
    // Prune the history whenever the revision passes a multiple of 1000.
    if (revision % 1000 < history.length) {
      await query(`DELETE FROM ${prefix}_changes WHERE revision <= ?`, [revision - retainedRevisions]);
    }
  }

  /**
   * Returns a revision up to which later statements see all commits. Reading the revision in the same statement as the
   * rows is not enough: on a busy MariaDB, one statement can see commit N + 1, which finished just as it began, and
   * still miss commit N.
   */
  async #readVisibleRevision(query: SqlQuery): Promise<number> {
    return Number((await query(`SELECT revision FROM ${this.#prefix}_head`)).rows[0]?.[0]);
  }

  /**
   * Selects rows together with the head revision. No row is newer than that revision, but rows of commits that finished
   * just as the statement began may be missing.
   */
  async #selectWithRevision(
    query: SqlQuery,
    tableAndCondition: string,
    values: SqlValue[],
  ): Promise<{ revision: number; rows: (readonly unknown[])[] }> {
    const head = `SELECT revision, NULL, NULL, NULL, NULL FROM ${this.#prefix}_head`;
    const { rows } = await query(
      `SELECT ${columns} FROM ${this.#prefix}_${tableAndCondition} UNION ALL ${head}`,
      values,
    );
    return {
      revision: Number(rows.find(([, path]) => path === null)?.[0]),
      rows: rows.filter(([, path]) => path !== null),
    };
  }

  async #findFormat(query: SqlQuery): Promise<number | undefined> {
    try {
      const [row] = (await query(`SELECT format FROM ${this.#prefix}_head`)).rows;
      return row === undefined ? undefined : Number(row[0]);
    } catch (error) {
      if (missingTableCodes.has(readField(error, 'code'))) return undefined;
      throw error;
    }
  }

  async #create(query: SqlQuery): Promise<void> {
    const { textType: text, bytesType, tableOptions } = this.#dialect;
    const entry = `revision BIGINT NOT NULL, path ${text} NOT NULL, value ${bytesType}, created BIGINT, session_id ${text}`;
    const tables = {
      keys: `${entry}, PRIMARY KEY (path), UNIQUE (session_id, path)`,
      changes: `${entry}, PRIMARY KEY (revision, path)`,
      sessions: `id ${text} PRIMARY KEY, node ${text} NOT NULL, session_ms INT NOT NULL, expires_ms BIGINT NOT NULL`,
      head: 'id INT PRIMARY KEY, format INT NOT NULL, revision BIGINT NOT NULL',
    };
    for (const [name, definition] of Object.entries(tables)) {
      await query(`CREATE TABLE IF NOT EXISTS ${this.#prefix}_${name} (${definition}) ${tableOptions}`);
    }
    await query(`INSERT INTO ${this.#prefix}_head VALUES (1, ${format}, 0)`);
  }
}

const missingTableCodes = new Set<unknown>(['ER_NO_SUCH_TABLE', '42P01']);

/** Converts a string or UTF-8 column to a string. NULL becomes the empty string. */
export function columnToString(column: unknown): string {
  return typeof column === 'string' || Buffer.isBuffer(column) ? column.toString() : '';
}

function rowToEntry([revision, path, value, created, session]: readonly unknown[]): RegistryEntry {
  const entry = {
    path: columnToString(path),
    value: columnToString(value),
    revision: Number(revision),
    created: Number(created),
  };
  return session === null ? entry : { ...entry, session: columnToString(session) };
}

function entryToRow({ revision, path, value, created, session }: RegistryEntry): SqlValue[] {
  return [revision, path, textToBytes(value), created, session ?? null];
}

function placeholders(values: readonly unknown[]): string {
  return `(${values.map(() => '?').join()})`;
}

/** Splits rows into batches that stay below the servers' limits on parameters and packet size. */
function* splitRows(rows: readonly SqlValue[][]): Generator<SqlValue[][]> {
  let part: SqlValue[][] = [];
  let bytes = 0;
  for (const row of rows) {
    for (const value of row) bytes += value === null || typeof value === 'number' ? 8 : value.length;
    if (part.push(row) < 500 && bytes < 300_000) continue;
    yield part;
    [part, bytes] = [[], 0];
  }
  if (part.length > 0) yield part;
}
