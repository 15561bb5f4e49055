/**
 * Keeps the MQTT broker working when a whole fleet reconnects. If all clients were authenticated concurrently, they
 * would all time out and try again. A _login_ here is the work for one CONNECT, from authentication until its session
 * is open, and a _permit_ allows one login to run. A login is _overdue_ when it has run for twice the target duration
 * of `LoginLimit`.
 */
import type { Clock } from '../../../base/clock.ts';
import { standingMs } from '../../../base/collections/overload-queue.ts';
import { Alarm } from '../../../base/time/alarm.ts';
import type { Concern } from '../../../host/node-health.ts';
import { limitMin, LoginLimit } from '../machine/login-limit.ts';
import { ClientQueue } from './client-queue.ts';

/** A client whose CONNECT has arrived. Silent connections never enter the queue. */
export interface PendingLogin {
  readonly remote: string;
  readonly begin: () => void;
}

/** Maximum number of logins started in one turn of the event loop, to keep it short. */
const beginsPerTurn = 64;
/**
 * While it is unclear whether overdue logins are stuck or all logins are slow, one of them loses its permit at this
 * interval. The login that starts in its place is a probe: if it finishes in time, the older ones are stuck.
 */
const probeMs = 250;
/** After this time without a waiting login, the limit learned in the last overload is reset. */
const limitResetMs = 10_000;
/**
 * If the messages of connected clients take longer than this to be processed, the broker has a backlog, and each newly
 * admitted client would make it worse.
 */
const messageWaitMsMax = 1500;
/** Approximate number of late messages that it takes to detect a backlog. */
const messageSample = 32;

/**
 * Admission control: starts only as many logins as the cluster can finish in time. See
 * docs/decisions/0130-admission-control.md.
 *
 * A login waits in `#waiting` until it gets a permit, and then holds that in `#running` until `end`. `LoginLimit`
 * adapts the number of permits to the measured durations. While the messages of connected clients are late, the number
 * drops to `limitMin`. An overdue login can lose its permit and continue without one, so that stuck logins do not block
 * the rest.
 */
export class LoginQueue {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #alarm: Alarm;
  /** The logins that hold a permit, with their start times, oldest first. */
  readonly #running = new Map<PendingLogin, number>();
  readonly #waiting = new ClientQueue<PendingLogin>();
  /** `#waiting`, followed by the queues for TLS handshakes. */
  readonly #queues = [this.#waiting];
  #limit = new LoginLimit();
  /** When a login last left `#waiting`. Infinite if none has since the limit was reset. */
  #lastDequeuedMs = Infinity;
  /** Start time of the newest login that succeeded without becoming overdue. */
  #lastTimelyStartMs = -Infinity;
  /** When an overdue login last lost its permit as a probe. */
  #probedMs = -Infinity;
  #lastDurationMs = 0;
  /** Moving average of the wait of messages, so that one slow message has little effect. */
  #messageWaitMs = 0;
  /** Until this time, messages count as late, and only `limitMin` logins run. */
  #backlogUntilMs = -Infinity;
  /**
   * Number of messages of connected clients that have arrived since one last finished. `#firstArrivalMs` is when the
   * first of them arrived.
   */
  #arrivalCount = 0;
  #firstArrivalMs = 0;

  /** `timeoutMs` is the time after which the listener closes a connection that has not been admitted. */
  constructor(clock: Clock, timeoutMs = Infinity) {
    this.#timeoutMs = timeoutMs;
    this.#clock = clock;
    this.#alarm = new Alarm(clock, () => this.#startWaitingLogins());
  }

  get waitingCount(): number {
    return this.#queues.reduce((sum, { size }) => sum + size, 0);
  }

  /** How long the oldest waiting login has waited. */
  get waitMs(): number {
    const now = this.#clock.now();
    return now - Math.min(...this.#queues.map(({ oldest }) => oldest?.sinceMs ?? now));
  }

  /** How long the oldest login with a permit has been running. */
  get runMs(): number {
    const [beganMs] = this.#running.values();
    return beganMs === undefined ? 0 : this.#clock.now() - beganMs;
  }

  /**
   * True if at least as many logins wait as there are permits. The listeners then delay TLS handshakes, which would
   * only add more waiting logins.
   */
  get isCrowded(): boolean {
    return this.#waiting.size >= this.#limit.limit;
  }

  /** Creates a queue for the TLS handshakes of a listener. Its clients count as waiting too. */
  createHandshakeQueue(): ClientQueue<PendingLogin> {
    const queue = new ClientQueue<PendingLogin>();
    this.#queues.push(queue);
    return queue;
  }

  /**
   * Starts the login now or later. The caller MUST call `cancel` when the connection closes, and `end` when the work is
   * finished.
   */
  add(login: PendingLogin): void {
    const now = this.#clock.now();
    if (this.#waiting.size === 0) {
      if (now - this.#lastDequeuedMs > limitResetMs) [this.#limit, this.#lastDequeuedMs] = [new LoginLimit(), Infinity];
      if (this.#hasPermit) {
        this.#begin(login);
        return;
      }
    }
    this.#waiting.add(login, now);
    this.#schedule();
  }

  /** Removes a waiting login. A running one keeps its permit, because its password check continues. */
  cancel(login: PendingLogin): void {
    if (this.#waiting.delete(login)) this.#lastDequeuedMs = this.#clock.now();
  }

  /**
   * Releases the permit of a login. Only an admitted login has done all the work, so only its duration is measured.
   * Idempotent.
   */
  end(login: PendingLogin, isAdmitted: boolean): void {
    const beganMs = this.#running.get(login);
    if (beganMs === undefined) return;
    this.#running.delete(login);
    const now = this.#clock.now();
    if (isAdmitted && now < beganMs + this.#limit.overdueMs) {
      this.#lastTimelyStartMs = Math.max(this.#lastTimelyStartMs, beganMs);
    }
    if (isAdmitted) this.#lastDurationMs = now - beganMs;
    // Durations say something about the limit only while logins are waiting because of it. So measuring pauses if
    // nobody waits, or if a message backlog has replaced the limit with `limitMin`.
    if (this.#waiting.size === 0 || now < this.#backlogUntilMs) this.#limit.pause();
    else if (isAdmitted) this.#limit.measure(beganMs, now);
    this.#schedule();
  }

  /**
   * Records that a connected client's message has begun to wait. During a stall no message finishes, so only arrivals
   * reveal the backlog.
   */
  noteMessageArrived(nowMs: number): void {
    if (this.#arrivalCount === 0) this.#firstArrivalMs = nowMs;
    this.#arrivalCount += 1;
    const isStalled = this.#arrivalCount > messageSample && nowMs - this.#firstArrivalMs > messageWaitMsMax;
    if (isStalled) this.#backlogUntilMs = nowMs + messageWaitMsMax / 2;
  }

  /**
   * Records that a connected client's message has been processed. Connected clients have priority, so only a few logins
   * run while their messages are late.
   */
  noteMessageFinished(arrivedAtMs: number): void {
    const now = this.#clock.now();
    this.#messageWaitMs += (now - arrivedAtMs - this.#messageWaitMs) / messageSample;
    this.#arrivalCount = 0;
    if (this.#messageWaitMs > messageWaitMsMax) this.#backlogUntilMs = now + messageWaitMsMax / 2;
  }

  /** Returns the warning for `status` and the console while logins are queuing up. */
  findWarnings(): readonly Concern[] {
    // A wait above `standingMs` indicates a standing queue rather than a brief burst.
    if (this.waitMs <= standingMs) return [];
    const message = `${this.waitingCount} clients wait to log in, the oldest for ${Math.round(this.waitMs / 1000)} s.`;
    const remedy =
      'This passes by itself when a fleet reconnects. If it lasts, check the CPU load and any authentication server, or add nodes.';
    return [{ kind: 'at-risk', subject: 'MQTT logins', message, remedy }];
  }

  get #hasPermit(): boolean {
    return this.#running.size < (this.#clock.now() < this.#backlogUntilMs ? limitMin : this.#limit.limit);
  }

  #begin(login: PendingLogin): void {
    this.#running.set(login, this.#clock.now());
    login.begin();
  }

  #schedule(): void {
    if (this.#waiting.size === 0) return;
    if (this.#hasPermit) {
      this.#alarm.set(this.#clock.now());
      return;
    }
    const [oldestMs = 0] = this.#running.values();
    this.#alarm.set(Math.max(oldestMs + this.#limit.overdueMs, this.#probedMs + probeMs));
  }

  /**
   * Drops waiting logins that would time out before they finish. Their work would be wasted, and would delay the
   * others.
   */
  #dropDoomedLogins(now: number): void {
    const waitMsMax = Math.max(this.#timeoutMs - this.#lastDurationMs, this.#timeoutMs / 2);
    const queue = this.#waiting;
    while (queue.oldest !== undefined && now - queue.oldest.sinceMs > waitMsMax) this.cancel(queue.oldest.item);
  }

  #startWaitingLogins(): void {
    if (this.#waiting.size === 0) return;
    const now = this.#clock.now();
    // Take the permits from overdue logins, which continue without one. If a later login has already succeeded, an
    // overdue one is stuck, for example because the node of its session has failed. Otherwise all logins may just be
    // slow, so only one per `probeMs` loses its permit.
    for (const [login, beganMs] of this.#running) {
      if (now < beganMs + this.#limit.overdueMs) break;
      if (beganMs >= this.#lastTimelyStartMs) {
        if (now < this.#probedMs + probeMs) break;
        this.#probedMs = now;
      }
      this.#running.delete(login);
    }
    this.#dropDoomedLogins(now);
    for (let count = 0; count < beginsPerTurn && this.#hasPermit; count += 1) {
      const login = this.#waiting.take(now);
      if (login === undefined) break;
      this.#lastDequeuedMs = now;
      this.#begin(login);
    }
    this.#schedule();
  }
}
