import java.io.StringReader;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

/**
 * Transfers with the Java client: see ../support/applications.ts. The group fences an instance that has lost a
 * partition. Its arguments are the text of its properties, and its bugs. It runs until its standard input ends.
 */
public class Transfers {
  /** A transaction stays open this long, so that most faults hit one. */
  static final long OPEN_MS = 300;
  static final Properties settings = new Properties();
  static List<String> bugs;
  static String name;
  static KafkaProducer<String, String> producer;

  public static void main(String[] args) throws Exception {
    settings.load(new StringReader(args[0]));
    bugs = List.of(args).subList(1, args.length);
    name = settings.getProperty("group.id");
    var worker = new Thread(Transfers::run);
    worker.setUncaughtExceptionHandler((thread, error) -> {
      error.printStackTrace();
      Runtime.getRuntime().halt(1);
    });
    worker.start();
    System.in.readAllBytes();
    // close() would wait for a cluster that may be gone.
    Runtime.getRuntime().halt(0);
  }

  static void run() {
    startProducer();
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(name + "-in"));
    for (var count = 0; ; ) {
      var records = consumer.poll(Duration.ofMillis(500));
      if (records.isEmpty()) continue;
      try {
        if (count++ % 3 == 0) writeAndAbort(records);
        transfer(records, consumer.groupMetadata());
      } catch (KafkaException error) {
        System.err.println(error);
        recover();
        rewind(consumer);
      }
    }
  }

  static void startProducer() {
    producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    retry(producer::initTransactions);
  }

  static void writeAndAbort(ConsumerRecords<String, String> records) {
    producer.beginTransaction();
    for (var record : records) send("debits", record, "aborted");
    producer.flush();
    retry(bugs.contains("commits-instead-of-aborting") ? producer::commitTransaction : producer::abortTransaction);
  }

  static void transfer(ConsumerRecords<String, String> records, ConsumerGroupMetadata member) {
    var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
    producer.beginTransaction();
    for (var record : records) {
      send("debits", record, record.value());
      if (!bugs.contains("skips-a-credit") || !record.value().equals("20")) send("credits", record, record.value());
      var next = bugs.contains("saves-no-progress") ? 0 : record.offset() + 1;
      offsets.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(next));
    }
    producer.flush();
    java.util.concurrent.locks.LockSupport.parkNanos(OPEN_MS * 1_000_000);
    retry(() -> producer.sendOffsetsToTransaction(offsets, member));
    retry(producer::commitTransaction);
  }

  static void send(String ending, ConsumerRecord<String, String> input, String value) {
    producer.send(new ProducerRecord<>(name + "-" + ending, input.partition(), input.key(), value));
  }

  /** Only a fenced producer is replaced. Any other failure of the abort ends the program. */
  static void recover() {
    try {
      retry(producer::abortTransaction);
    } catch (KafkaException error) {
      if (!(error instanceof ProducerFencedException || error.getCause() instanceof ProducerFencedException)) throw error;
      producer.close(Duration.ZERO);
      startProducer();
    }
  }

  static void rewind(KafkaConsumer<String, String> consumer) {
    retry(() -> consumer.committed(consumer.assignment()).forEach((partition, position) -> {
      if (consumer.assignment().contains(partition)) consumer.seek(partition, position == null ? 0 : position.offset());
    }));
  }

  static void retry(Runnable call) {
    while (true) {
      try {
        call.run();
        return;
      } catch (TimeoutException error) {
        System.err.println(error);
      }
    }
  }
}
