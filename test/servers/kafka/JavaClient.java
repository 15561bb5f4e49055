import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Kafka's own client, for the server in its argument. It takes one command in each line.
 *
 * <p>"write TOPIC CODEC COUNT LENGTH" writes records whose value is their number and LENGTH letters, and answers "done". "read TOPIC COUNT"
 * answers with a line for each record: its key, its header "unit" and its value.
 */
public class JavaClient {
  public static void main(String[] args) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      String[] words = line.split(" ");
      if (words[0].equals("read")) read(args[0], words[1], Integer.parseInt(words[2]));
      else write(args[0], words[1], words[2], Integer.parseInt(words[3]), Integer.parseInt(words[4]));
    }
  }

  static void write(String server, String topic, String codec, int count, int length) throws Exception {
    Map<String, Object> settings =
        Map.of("bootstrap.servers", server, "compression.type", codec, "batch.size", 500_000, "linger.ms", 60_000);
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      var sent = new ArrayList<Future<?>>();
      for (int n = 0; n < count; n++) {
        var record = new ProducerRecord<String, String>(topic, n % 2 == 0 ? "key" : null, n + "x".repeat(length));
        record.headers().add("unit", "\u00b0C".getBytes(StandardCharsets.UTF_8)).add("empty", null);
        sent.add(producer.send(record));
      }
      producer.flush();
      for (var one : sent) one.get();
    }
    System.out.println("done");
  }

  static void read(String server, String topic, int count) {
    Map<String, Object> settings = Map.of("bootstrap.servers", server, "auto.offset.reset", "earliest");
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(List.of(new TopicPartition(topic, 0)));
      for (int seen = 0; seen < count; ) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          var unit = new String(record.headers().lastHeader("unit").value(), StandardCharsets.UTF_8);
          System.out.println(record.key() + " " + unit + " " + record.value());
          seen++;
        }
      }
    }
  }
}
