import { type KeepingServer, type KeptRequest, startWebServer } from '../../features/rules/steps/outside-servers.ts';

/** Starts a web server that refuses each request. Stored rules find it through `RULE_CHAT_URL`, so it needs no fixed port. */
export async function startChatServer(): Promise<Pick<KeepingServer<KeptRequest>, 'got'> & Disposable> {
  const server = await startWebServer(Array.from({ length: 1000 }, () => 503));
  process.env['RULE_CHAT_URL'] = `http://${server.host}`;
  return {
    got: server.got,
    [Symbol.dispose]() {
      delete process.env['RULE_CHAT_URL'];
      server.close();
    },
  };
}

export type ChatServer = Awaited<ReturnType<typeof startChatServer>>;
