import { once } from 'node:events';
import { createServer as createHttpServer, type IncomingHttpHeaders } from 'node:http';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';

/** A server on this machine that keeps what it gets. */
export interface KeepingServer<Item> {
  readonly host: string;
  readonly got: Item[];
  close(): void;
}

/** A request as the web server got it. */
export interface KeptRequest {
  readonly line: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

/** Answers with these statuses in turn, and then with 200. With 0 it does not answer. */
export function startWebServer(statuses: number[]): Promise<KeepingServer<KeptRequest>> {
  const got: KeptRequest[] = [];
  const server = createHttpServer((request, response) => {
    void text(request).then((body) => {
      got.push({ line: [request.method, request.url].join(' '), headers: request.headers, body });
      const status = statuses.shift() ?? 200;
      const headers = { 'content-type': 'application/json', location: '/moved', connection: 'close' };
      return status === 0 ? undefined : response.writeHead(status, headers).end('{"ticket":7}');
    });
  });
  return listen(server, got);
}

/** Keeps all lines, and refuses the receiver `nobody`. It may offer an extension that it does not have. */
export function startMailServer(extension = 'test', confirm?: () => Promise<unknown>): Promise<KeepingServer<string>> {
  const got: string[] = [];
  const answers: Record<string, string> = {
    EHLO: `250-test\r\n250-${extension}\r\n250 AUTH PLAIN`,
    AUTH: '235 ok',
    DATA: '354 go on',
  };
  const server = createServer((socket) => {
    let isData = false;
    // The lines have closed, and with them their handler, when an answer meets a client that has gone.
    socket.on('error', () => socket.destroy());
    socket.write('220 test\r\n');
    createInterface({ input: socket })
      .on('error', () => socket.destroy())
      .on('line', (line) => {
        got.push(line);
        if (isData && line !== '.') return;
        isData = line === 'DATA';
        if (line === '.' && confirm !== undefined) void confirm().then(() => socket.write('250 ok\r\n'));
        else if (line.includes('<later@')) socket.write('450 try later\r\n');
        else socket.write(`${line.includes('<nobody@') ? '550 unknown' : (answers[line.slice(0, 4)] ?? '250 ok')}\r\n`);
      });
  });
  return listen(server, got);
}

async function listen<Item>(server: Server, got: Item[]): Promise<KeepingServer<Item>> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { host: `127.0.0.1:${(server.address() as AddressInfo).port}`, got, close: () => void server.close() };
}
