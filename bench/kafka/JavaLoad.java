// Kafka's Java client with its defaults. The argument is a file of events. It reads one command per line, so that its
// JVM stays warm, and answers each with "done RECORDS SECONDS RECEIVED_BYTES".
//   produce  BROKERS TOPIC SECONDS  as fast as it can
//   follow   BROKERS TOPIC SECONDS  up to 100 records a second to one partition, and a consumer of all partitions
//   transact BROKERS TOPIC SECONDS  one transaction after the other, with a record for each partition
//     Its RECORDS are the number of transactions.
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public record JavaLoad(List<String[]> events, KafkaProducer<String, String> producer, String topic, double seconds) {
  static final int UNTIMED_RECORDS = 100;

  public static void main(String[] args) throws Exception {
    var events = Files.readAllLines(Path.of(args[0])).stream().map(line -> line.split("\t")).toList();
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      var words = input.nextLine().split(" ");
      Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", words[1]));
      if (words[0].equals("transact")) settings.put("transactional.id", words[2]);
      try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
        var load = new JavaLoad(events, producer, words[2], Double.parseDouble(words[3]));
        System.out.println("done " + switch (words[0]) {
          case "produce" -> load.produce();
          case "transact" -> load.transact();
          default -> load.follow(settings);
        });
      }
    }
  }

  String produce() {
    int sent = 0;
    while (sent < UNTIMED_RECORDS) send(null, sent++);
    producer.flush();
    double began = now();
    while (now() - began < seconds) send(null, sent++);
    producer.flush();
    return sent + " " + (now() - began) + " 0";
  }

  String transact() {
    int partitions = producer.partitionsFor(topic).size();
    producer.initTransactions();
    commit(partitions, 0);
    double began = now();
    int committed = 0;
    while (now() - began < seconds) commit(partitions, ++committed);
    return committed + " " + (now() - began) + " 0";
  }

  void commit(int partitions, int number) {
    producer.beginTransaction();
    for (int partition = 0; partition < partitions; partition++) send(partition, number * partitions + partition);
    producer.commitTransaction();
  }

  String follow(Map<String, Object> settings) throws InterruptedException {
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(consumer.partitionsFor(topic).stream().map(each -> new TopicPartition(topic, each.partition())).toList());
      consumer.assignment().forEach(consumer::position);
      // The first responses of a fetch session list all partitions.
      consumer.poll(Duration.ofSeconds(1));
      long bytesBefore = receivedBytes(consumer);
      double began = now();
      int sent = 0;
      while (now() - began < seconds) {
        send(0, sent++);
        if (consumer.poll(Duration.ofMinutes(1)).count() != 1) throw new IllegalStateException("a record is missing or repeated");
        Thread.sleep(Math.max(0, Math.round(10 * sent - 1000 * (now() - began))));
      }
      return sent + " " + (now() - began) + " " + (receivedBytes(consumer) - bytesBefore);
    }
  }

  void send(Integer partition, int number) {
    var event = events.get(number % events.size());
    producer.send(new ProducerRecord<>(topic, partition, event[0], event[1]), (stored, error) -> {
      if (error == null) return;
      error.printStackTrace();
      Runtime.getRuntime().halt(1);
    });
  }

  static long receivedBytes(KafkaConsumer<?, ?> consumer) {
    return consumer.metrics().values().stream()
        .filter(metric -> metric.metricName().group().equals("consumer-metrics"))
        .filter(metric -> metric.metricName().name().equals("incoming-byte-total"))
        .map(metric -> ((Double) metric.metricValue()).longValue())
        .findFirst()
        .orElseThrow();
  }

  static double now() {
    return System.nanoTime() / 1e9;
  }
}
