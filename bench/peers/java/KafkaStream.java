import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Answers the commands that bench/copies/client.ts describes. The arguments are the brokers, and "synced" or "written". */
public final class KafkaStream {
  public static void main(String[] args) throws Exception {
    Scanner input = new Scanner(System.in);
    int size = input.nextInt();
    int inFlight = input.nextInt();
    String brokers = args[0];
    TopicPartition partition = new TopicPartition(args[1], 0);
    createTopic(brokers, partition.topic());
    var producer =
        new KafkaProducer<>(
            Map.of("bootstrap.servers", brokers, "acks", "all", "batch.size", 131_072, "linger.ms", 1),
            new ByteArraySerializer(),
            new ByteArraySerializer());
    var consumer =
        new KafkaConsumer<>(
            Map.of("bootstrap.servers", brokers, "max.poll.records", 10_000, "fetch.max.wait.ms", 10),
            new ByteArrayDeserializer(),
            new ByteArrayDeserializer());
    consumer.assign(List.of(partition));
    System.out.println("ready");
    int written = 0;
    while (input.hasNext()) {
      boolean isWrite = input.next().equals("write");
      long length = input.nextLong() * 1_000_000;
      long start = System.nanoTime();
      int records = written;
      if (isWrite) {
        Semaphore window = new Semaphore(inFlight);
        Callback release =
            (receipt, error) -> {
              if (error != null) fail(error.toString());
              window.release();
            };
        for (records = 0; System.nanoTime() - start < length; records++) {
          window.acquire();
          producer.send(new ProducerRecord<>(partition.topic(), 0, null, fill(new byte[size], written++)), release);
        }
        producer.flush();
      } else {
        consumer.seek(partition, 0);
        read(consumer, written, size);
      }
      System.out.printf(Locale.ROOT, "{\"records\":%d,\"seconds\":%f}%n", records, (System.nanoTime() - start) / 1e9);
    }
    System.exit(0);
  }

  /** With "flush.messages" at 1, each broker syncs each batch before it confirms it. */
  private static void createTopic(String brokers, String name) throws Exception {
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", brokers))) {
      while (admin.describeCluster().nodes().get().size() < 3) Thread.sleep(100);
      String flush = String.valueOf(name.equals("synced") ? 1 : Long.MAX_VALUE);
      NewTopic topic = new NewTopic(name, 1, (short) 3).configs(Map.of("min.insync.replicas", "2", "flush.messages", flush));
      admin.createTopics(List.of(topic)).all().get();
    }
  }

  private static void read(KafkaConsumer<byte[], byte[]> consumer, int count, int size) {
    byte[] expected = new byte[size];
    for (int next = 0; next < count; ) {
      for (var record : consumer.poll(Duration.ofSeconds(1))) {
        if (!Arrays.equals(record.value(), fill(expected, next++))) fail("record " + (next - 1) + " is wrong");
      }
    }
  }

  private static byte[] fill(byte[] value, int number) {
    for (int at = 0; at < value.length; at++) value[at] = (byte) (number + at);
    ByteBuffer.wrap(value).putInt(number);
    return value;
  }

  private static void fail(String why) {
    System.err.println(why);
    Runtime.getRuntime().halt(1);
  }
}
