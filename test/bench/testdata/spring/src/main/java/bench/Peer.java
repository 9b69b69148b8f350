package bench;

import example.Bank.Deposited;
import example.jpa.JpaExample;
import example.template.JdbcTemplateExample;
import io.github.walpost.spring.OutboxMessage;
import java.nio.charset.StandardCharsets;
import java.util.UUID;
import java.util.function.BiConsumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.transaction.support.TransactionTemplate;
import tools.jackson.databind.json.JsonMapper;

/** The consumer that a team would write by hand, around the handler of an example. The argument is jdbc or jpa. */
public class Peer {
    private final JsonMapper json = new JsonMapper();
    private final JdbcTemplate jdbc;
    private final TransactionTemplate transaction;
    private final BiConsumer<Deposited, OutboxMessage> handler;

    Peer(JdbcTemplate jdbc, TransactionTemplate transaction, ApplicationContext context) {
        this.jdbc = jdbc;
        this.transaction = transaction;
        JpaExample.Accounts jpa = context.getBeanProvider(JpaExample.Accounts.class).getIfAvailable();
        this.handler = jpa != null ? jpa::updateView : context.getBean(JdbcTemplateExample.Accounts.class)::updateView;
    }

    @KafkaListener(topics = "#{'${TOPIC}'.split(',')}", groupId = "${CONSUMER}", properties = "auto.offset.reset=earliest")
    void receive(ConsumerRecord<String, String> record) {
        if (!readHeader(record, "event_type").equals("Deposited")) {
            return;
        }
        UUID id = UUID.fromString(readHeader(record, "id"));
        OutboxMessage event = new OutboxMessage(id, "account", record.key(), "Deposited", null, null, 1, null, null, record.topic(), record.headers());
        transaction.executeWithoutResult(status -> {
            if (jdbc.update("insert into seen_events (id) values (?) on conflict do nothing", id) == 1) {
                handler.accept(json.readValue(record.value(), Deposited.class), event);
            }
        });
    }

    private static String readHeader(ConsumerRecord<String, String> record, String name) {
        return new String(record.headers().lastHeader(name).value(), StandardCharsets.UTF_8);
    }

    /** Returns the application of a framework. */
    static Class<?> example(String framework) {
        return framework.equals("jpa") ? JpaExample.class : JdbcTemplateExample.class;
    }

    public static void main(String[] args) {
        new SpringApplication(example(args[0]), Peer.class).run("--walpost.auto-startup=false");
    }
}
