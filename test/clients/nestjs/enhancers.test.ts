import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import {
  BadRequestException,
  type ArgumentsHost,
  type CanActivate,
  Catch,
  Controller,
  type ExecutionContext,
  type INestApplicationContext,
  Inject,
  Injectable,
  type ModuleMetadata,
  type NestInterceptor,
  type PipeTransform,
  Scope,
  SetMetadata,
  UseFilters,
  UseGuards,
  UseInterceptors,
  UsePipes,
} from '@nestjs/common';
import { APP_GUARD, NestFactory, Reflector } from '@nestjs/core';
import { map, type Observable, of, throwError } from 'rxjs';
import { type BusEvent, call, type CallContext, defineService, stream } from '../../../src/index.ts';
import {
  Respond,
  ScalebusModule,
  type ScalebusModuleOptions,
  Serve,
  Subscribe,
} from '../../../src/clients/nestjs/index.ts';
import { SimCluster } from '../../../src/testing/index.ts';
import { silentLogger } from '../../../src/base/logger.ts';

const text = call<string, string>();
const methods = { echo: text, wipe: text, fail: text, plain: text, list: stream<void, number>() };
const admin = defineService('admin', { version: '1.0.0', methods });

@Injectable()
class RoleGuard implements CanActivate {
  readonly #reflector: Reflector;

  constructor(@Inject(Reflector) reflector: Reflector) {
    this.#reflector = reflector;
  }

  canActivate(context: ExecutionContext): boolean {
    const { headers } = context.switchToRpc().getContext<CallContext | BusEvent>();
    return headers['role'] === this.#reflector.get('role', context.getHandler());
  }
}

@Catch(RangeError)
class RangeFilter {
  catch(): string {
    return 'caught';
  }
}

const upper: PipeTransform<string, string> = {
  transform(value) {
    if (value === '') throw new BadRequestException('give a text');
    return value.toUpperCase();
  },
};
const exclaim: NestInterceptor<string> = { intercept: (_context, next) => next.handle().pipe(map((one) => `${one}!`)) };

@Controller()
@Serve(admin)
@UseGuards(RoleGuard)
class Admin {
  @UsePipes(upper)
  @UseInterceptors(exclaim)
  echo(input: string, { caller }: CallContext): string {
    return `${input} of ${caller}`;
  }

  @SetMetadata('role', 'admin')
  wipe(): string {
    return 'wiped';
  }

  @UseFilters(RangeFilter)
  fail(): string {
    throw new RangeError('too far');
  }

  plain(): string {
    return 'plain';
  }

  @UseInterceptors({ intercept: (_context, next) => next.handle() } satisfies NestInterceptor)
  list(): Observable<number> {
    return of(1, 2, 3);
  }

  @Respond('/echo/{name}')
  @UsePipes(upper)
  answer({ value, captures }: BusEvent): string {
    return `${String(value)} of ${captures['name']}`;
  }
}

const setHeader = (host: ArgumentsHost): Observable<unknown> => host.switchToHttp().getResponse().setHeader('a', 'b');
const countHints = (lines: readonly string[]): number => lines.filter((line) => line.includes('only for HTTP')).length;

describe('the enhancers of NestJS', () => {
  let cluster: SimCluster;
  let logged: string[];
  let notices: string[];
  const client = () => cluster.node('other').rpc.client(admin);
  let nodeErrors: string[];
  const refuseAll = { provide: APP_GUARD, useValue: { canActivate: () => false } };

  async function start(metadata: ModuleMetadata, own?: ScalebusModuleOptions): Promise<INestApplicationContext> {
    cluster = new SimCluster(1, ['app', 'other']);
    nodeErrors = [];
    await cluster.startAll({ logger: { ...silentLogger, error: (line) => void nodeErrors.push(line) } });
    const root = { module: Object, imports: [ScalebusModule.forRoot(cluster.node('app'), own)], ...metadata };
    logged = [];
    notices = [];
    const logger = {
      log: (line: string) => notices.push(line),
      error: String,
      warn: (line: string) => logged.push(line),
    };
    const app = await NestFactory.createApplicationContext(root, { logger, abortOnError: false });
    await cluster.pass(100);
    return app;
  }

  for (const list of ['providers', 'controllers']) {
    it(`run for the calls of ${list}`, async () => {
      await start({ [list]: [Admin] });
      await cluster.settle(assert.rejects(client().wipe(''), { code: 'unauthorized' }));
      assert.equal(await cluster.settle(client().wipe('', { headers: { role: 'admin' } })), 'wiped');
      assert.equal(await cluster.settle(client().echo('hi')), 'HI of other!');
      await cluster.settle(assert.rejects(client().echo(''), { code: 'invalid-value', message: /give a text/ }));
      assert.equal(await cluster.settle(client().fail('')), 'caught');
    });
  }

  it('keep all items of a streaming call', async () => {
    await start({ providers: [Admin] });
    const items: number[] = [];
    await cluster.settle(
      client()
        .list()
        .drain(1, (item) => items.push(item)),
    );
    assert.deepEqual(items, [1, 2, 3]);
  });

  it('guard a request, and pipe its value', async () => {
    await start({ providers: [Admin] });
    const { bus } = cluster.node('other');
    assert.equal((await cluster.settle(bus.request('/echo/ada', 'hi'))).value, 'HI of ada');
    const refused = bus.request('/echo/ada', 'hi', { headers: { role: 'other' } });
    await cluster.settle(assert.rejects(refused, { code: 'unauthorized' }));
  });

  async function subscribeBehind(guard: CanActivate, handle: () => unknown): Promise<void> {
    @Controller()
    @UseGuards(guard)
    class Orders {
      @Subscribe('/order')
      placed(): void {
        handle();
      }
    }
    await start({ controllers: [Orders] });
  }

  const httpGuards: Record<string, CanActivate> = {
    throws: { canActivate: (context) => context.switchToHttp().getRequest().headers.authorization === 'secret' },
    refuses: { canActivate: (context) => context.switchToHttp().getRequest().user !== undefined },
  };
  for (const [what, guard] of Object.entries(httpGuards)) {
    it(`log the handler once if an HTTP guard of its class ${what} for events`, async () => {
      let [handled, faults] = [0, 0];
      await subscribeBehind(guard, () => (handled += 1));
      cluster.node('app').bus.onFault(() => (faults += 1));
      cluster.node('app').bus.publishMany('/order', [1, 2]);
      await cluster.pass(100);
      assert.deepEqual([handled, faults, logged.length], [0, 2, 1]);
      assert.match(logged.join(''), /a guard of Orders\.placed .* getType\(\).* another class/);
    });
  }

  const httpEnhancers = {
    guard: UseGuards({ canActivate: () => false }),
    interceptor: UseInterceptors({ intercept: setHeader }),
    pipe: UsePipes({ transform: (body: { name: string }) => body.name.trim() }),
    filter: UseFilters({ catch: (_error: unknown, host: ArgumentsHost) => setHeader(host) }),
  };
  for (const [kind, enhance] of Object.entries(httpEnhancers)) {
    it(`give advice on an HTTP ${kind}, unless it is confirmed`, async () => {
      @Controller()
      @enhance
      class Orders {
        @Subscribe('/order')
        placed(): void {
          throw new Error('sold out');
        }

        @Respond('/order')
        quote(): void {
          throw new Error('sold out');
        }
      }
      const send = async (own: ScalebusModuleOptions): Promise<unknown> => {
        await start({ controllers: [Orders] }, own);
        const { bus } = cluster.node('other');
        bus.publishMany('/order', [1, 2]);
        const answer = await cluster.settle(bus.request('/order', 1).then(() => 'answered', String));
        await cluster.pass(100);
        return [answer.includes('sold out'), countHints(notices), countHints(logged)];
      };
      assert.deepEqual(await send({}), [false, 2, 2]);
      assert.deepEqual(await send({ enhancers: true }), [false, 0, kind === 'guard' ? 1 : 0]);
    });
  }

  it('are not blamed for an error of the method, or for a call that a provider refuses', async () => {
    @Injectable()
    @UseInterceptors(exclaim)
    class Orders {
      @Subscribe('/order')
      placed({ value }: BusEvent): unknown {
        return value === 1 ? Promise.reject(new Error('sold out')) : throwError(() => new Error('sold out'));
      }

      @Respond('/order')
      @UseGuards({ canActivate: () => false })
      quote(): number {
        return 1;
      }
    }
    await start({ providers: [Orders] });
    const { bus } = cluster.node('app');
    let faults = 0;
    bus.onFault(({ error }) => (faults += Number(error.message.includes('sold out'))));
    bus.publishMany('/order', [1, 2]);
    await cluster.settle(assert.rejects(bus.request('/order', 1), { code: 'unauthorized' }));
    await cluster.pass(100);
    assert.deepEqual([faults, countHints([...notices, ...logged])], [2, 0]);
  });

  it('cannot be disabled', async () => {
    await assert.rejects(start({}, JSON.parse('{ "enhancers": false }')), { code: 'invalid-options' });
  });

  it('do not blame the handler in the log of the node for an event that a guard refuses', async () => {
    await subscribeBehind({ canActivate: () => false }, () => undefined);
    cluster.node('app').bus.publish('/order', 1);
    await cluster.pass(100);
    assert.match(nodeErrors.join(), /^an event was refused as unauthorized: .*guard/);
  });

  it('lose no event of a burst for a synchronous method', async () => {
    let handled = 0;
    await subscribeBehind({ canActivate: () => true }, () => (handled += 1));
    cluster.node('app').bus.publishMany('/order', Array<number>(2000).fill(1));
    await cluster.pass(100);
    assert.equal(handled, 2000);
  });

  it('limit the AsyncLocalStorage store that a guard enters to its own handler', async () => {
    const user = new AsyncLocalStorage<string>();
    const seen: unknown[] = [];
    const canActivate = (context: ExecutionContext): boolean => {
      if (context.switchToRpc().getData() === 'admin') user.enterWith('admin');
      return true;
    };
    await subscribeBehind({ canActivate }, () => seen.push(user.getStore()));
    cluster.node('app').bus.publishMany('/order', ['admin', 'anybody']);
    await cluster.pass(100);
    user.disable();
    assert.deepEqual(seen, ['admin', undefined]);
  });

  it('include the global ones only with the option', async () => {
    await start({ providers: [Admin, refuseAll] });
    assert.equal(await cluster.settle(client().plain('')), 'plain');
    await start({ providers: [Admin, refuseAll] }, { globalEnhancers: true });
    await cluster.settle(assert.rejects(client().plain(''), { code: 'unauthorized' }));
  });

  it('refuse to start where NestJS would skip a guard', async () => {
    await assert.rejects(start({ providers: [{ provide: 'admin', useValue: new Admin() }] }), /made no RoleGuard/);
    const scoped = { provide: APP_GUARD, useClass: RoleGuard, scope: Scope.REQUEST };
    await assert.rejects(start({ providers: [Admin, scoped] }, { globalEnhancers: true }), /default scope/);
  });
});
