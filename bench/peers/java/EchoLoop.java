import java.util.Arrays;
import java.util.Locale;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import reactor.core.publisher.Mono;

/** Keeps a fixed number of calls in flight, like bench/harness/closed-loop.ts. All answers arrive on one thread. */
final class EchoLoop {
  private static final int[] delaysUs = new int[1 << 20];

  private final Function<byte[], Mono<byte[]>> echo;
  private final byte[][] pool;
  private final CountDownLatch ended;
  private volatile boolean running = true;
  private volatile long answers;
  private int samples;
  private int wrong;
  private int failed;

  private EchoLoop(Function<byte[], Mono<byte[]>> echo, int bytes, int concurrency) {
    this.echo = echo;
    ended = new CountDownLatch(concurrency);
    pool = new byte[1024][bytes];
    Random random = new Random(1);
    for (byte[] value : pool) random.nextBytes(value);
  }

  /** Runs one loop for each input line "BYTES CONCURRENCY MILLISECONDS", and prints its result as JSON. */
  static void runCommands(Function<byte[], Mono<byte[]>> echo) throws InterruptedException {
    Scanner input = new Scanner(System.in);
    while (input.hasNextInt()) new EchoLoop(echo, input.nextInt(), input.nextInt()).run(input.nextInt());
  }

  private void run(int milliseconds) throws InterruptedException {
    long start = System.nanoTime();
    for (long index = ended.getCount(); index > 0; index--) call(index);
    Thread.sleep(milliseconds);
    running = false;
    long ops = answers;
    double seconds = (System.nanoTime() - start) / 1e9;
    ended.await(10, TimeUnit.SECONDS);
    Arrays.sort(delaysUs, 0, samples);
    System.out.printf(
        Locale.ROOT,
        "{\"ops\":%d,\"opsWithDrain\":%d,\"seconds\":%f,\"failed\":%d,\"wrong\":%d,\"hanging\":%d,"
            + "\"delays\":{\"p50us\":%d,\"p99us\":%d,\"p999us\":%d}}%n",
        ops, answers, seconds, failed, wrong, ended.getCount(), delay(0.5), delay(0.99), delay(0.999));
  }

  private int delay(double share) {
    return delaysUs[(int) (samples * share)];
  }

  private void call(long number) {
    byte[] value = pool[(int) (number % pool.length)];
    boolean isTimed = number % 8 == 0 && samples < delaysUs.length / 2;
    long start = isTimed ? System.nanoTime() : 0;
    echo.apply(value)
        .subscribe(
            answer -> {
              if (!Arrays.equals(answer, value)) wrong++;
              if (isTimed) delaysUs[samples++] = (int) ((System.nanoTime() - start) / 1000);
              answers++;
              if (running) call(answers);
              else ended.countDown();
            },
            error -> {
              if (failed++ == 0) error.printStackTrace();
              ended.countDown();
            });
  }
}
