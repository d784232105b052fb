import java.io.StringReader;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

/**
 * Counts the inputs of each key in RocksDB, and writes INPUT:COUNT to two topics, once through a repartition topic.
 * Its argument is the text of its properties. It runs until its standard input ends.
 */
public class Tally {
  public static void main(String[] args) throws Exception {
    var settings = new Properties();
    settings.load(new StringReader(args[0]));
    settings.put("default.key.serde", Serdes.StringSerde.class);
    settings.put("default.value.serde", Serdes.StringSerde.class);
    var name = settings.getProperty("application.id");
    var builder = new StreamsBuilder();
    var counts = builder.<String, String>stream(name + "-in")
        .groupByKey()
        .aggregate(() -> ":0", (key, input, last) -> input + ":" + (Long.parseLong(last.split(":")[1]) + 1),
            Materialized.as("store"))
        .toStream();
    counts.to(name + "-counts");
    counts.repartition().to(name + "-copies");

    var streams = new KafkaStreams(builder.build(), settings);
    streams.setStateListener((state, before) -> {
      if (state == KafkaStreams.State.ERROR) Runtime.getRuntime().halt(1);
    });
    streams.start();
    System.in.readAllBytes();
    // close() would wait for a cluster that may be gone.
    Runtime.getRuntime().halt(0);
  }
}
