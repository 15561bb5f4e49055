import { mkdtempSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { StoreServer } from '../../bench/harness/store-servers.ts';
import { eventually } from '../integration/process-fixture.ts';

/** Runs a command in a new folder with these files, and waits until its port is open. */
export async function startServer(
  port: number,
  command: readonly string[],
  files: Readonly<Record<string, string>> = {},
): Promise<StoreServer> {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-server-'));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  const server = new StoreServer({ folder, port }, { command });
  const isOpen = (): Promise<boolean> =>
    new Promise((resolve) => {
      const socket = connect(port, '127.0.0.1', () => resolve(socket.destroy().destroyed)).on('error', () =>
        resolve(false),
      );
    });
  try {
    await eventually(`${command[0]} listens`, isOpen, 90_000);
  } catch (error) {
    await server.remove();
    throw error;
  }
  return server;
}
