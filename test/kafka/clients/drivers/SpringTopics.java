import java.util.Map;
import org.apache.kafka.clients.admin.NewTopic;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaAdmin;

/** Starts an application that declares a topic. Arguments: the brokers, the partitions and the minimum lag. */
public class SpringTopics {
  public static void main(String[] args) {
    KafkaAdmin admin = new KafkaAdmin(Map.of("bootstrap.servers", args[0]));
    admin.setModifyTopicConfigs(true);
    admin.setFatalIfBrokerNotAvailable(true);
    admin.setOperationTimeout(300);
    NewTopic topic = TopicBuilder.name("spring").partitions(Integer.parseInt(args[1])).replicas(2).compact()
        .config("min.compaction.lag.ms", args[2]).config("compression.type", "zstd").build();
    try (GenericApplicationContext context = new GenericApplicationContext()) {
      context.registerBean(KafkaAdmin.class, () -> admin);
      context.registerBean(NewTopic.class, () -> topic);
      context.refresh();
    }
  }
}
