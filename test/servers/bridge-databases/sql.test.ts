import { checkContract, type ContractServer } from '../../features/bridges/contract/contract.ts';
import { EndRig } from '../../features/bridges/connectors/connector-rig.ts';
import { SqlServer, type SqlSession } from './sql-server.ts';
import { checkMysqlTables, checkPostgresqlTables, checkTables } from './sql-table-checks.ts';

describe('a bridge to the tables of PostgreSQL', function postgresql() {
  this.timeout(120_000);
  const [rig, db] = [new EndRig(), new SqlServer('PostgreSQL')];
  checkTables(rig, db);
  checkPostgresqlTables(rig, db);
  checkContract('postgresql', rig, () => openTables(db));
});

describe('a bridge to the tables of MariaDB', function mariadb() {
  this.timeout(120_000);
  const [rig, db] = [new EndRig(), new SqlServer('MariaDB')];
  checkTables(rig, db);
  checkMysqlTables(rig, db);
  checkContract('mysql at MariaDB', rig, () => openTables(db));
});

describe('a bridge to the tables of MySQL', function mysql() {
  this.timeout(120_000);
  const [rig, db] = [new EndRig(), new SqlServer('MySQL')];
  checkTables(rig, db);
  checkMysqlTables(rig, db);
  checkContract('mysql', rig, () => openTables(db));
});

/** The bridge writes through views, because the ends have no code for the error of their check. */
async function openTables(db: SqlServer): Promise<ContractServer> {
  const columns = 'place SERIAL, n int, shift int NOT NULL DEFAULT 0';
  const tables = { first: await db.newTable(columns), second: await db.newTable(columns) };
  for (const table of Object.values(tables)) {
    await db.query(`CREATE VIEW v${table} AS SELECT n FROM ${table} WHERE n >= 0 WITH CHECK OPTION`);
  }
  let holder: SqlSession | undefined;
  return {
    fields: db.login,
    forward: (place) => ({ table: `v${tables[place]}`, columns: { n: 'value.n' } }),
    stored: (place) => db.query(`SELECT n FROM ${tables[place]} ORDER BY place`),
    poison: { n: -1 },
    refuse: (isRefusing) =>
      db.query(`ALTER TABLE ${tables.first} ALTER shift ${isRefusing ? 'DROP DEFAULT' : 'SET DEFAULT 0'}`),
    refusal: /null value in column "shift"|doesn't have a default value/,
    async stall(isStalled) {
      if (!isStalled) return holder?.end();
      holder = await db.connect();
      const { first } = tables;
      return holder.query(db.isPostgresql ? `BEGIN; LOCK TABLE ${first} IN SHARE MODE` : `LOCK TABLES ${first} READ`);
    },
    kill: () => db.store.kill(),
    start: () => db.startAgain(),
  };
}
