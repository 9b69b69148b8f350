package bench;

import example.Bank.Deposited;
import example.jpa.JpaExample;
import example.template.JdbcTemplateExample;
import io.github.walpost.spring.OutboxMessage;
import java.io.BufferedReader;
import java.io.FileReader;
import java.io.IOException;
import java.util.UUID;
import java.util.function.BiConsumer;
import java.util.stream.IntStream;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.springframework.boot.SpringApplication;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * Calls an example's handler in one transaction for each event, without Kafka or walpost.
 * The arguments are jdbc or jpa, ACCOUNTS, and a named pipe whose lines are numbers of events.
 */
public final class HandlerAlone {
    private HandlerAlone() {}

    public static void main(String[] args) throws IOException {
        boolean jpa = args[0].equals("jpa");
        int accounts = Integer.parseInt(args[1]);
        try (var counts = new BufferedReader(new FileReader(args[2]));
                var context = SpringApplication.run(jpa ? JpaExample.class : JdbcTemplateExample.class, "--walpost.auto-startup=false")) {
            BiConsumer<Deposited, OutboxMessage> handler = jpa
                    ? context.getBean(JpaExample.Accounts.class)::updateView
                    : context.getBean(JdbcTemplateExample.Accounts.class)::updateView;
            TransactionTemplate transaction = context.getBean(TransactionTemplate.class);
            counts.lines().forEach(count -> IntStream.range(0, Integer.parseInt(count)).forEach(n -> {
                Deposited deposit = new Deposited(1, n);
                OutboxMessage event = new OutboxMessage(
                        new UUID(0, n), "account", "acct-" + n % accounts, "Deposited", null, null, 1, null, null, "", new RecordHeaders());
                transaction.executeWithoutResult(status -> handler.accept(deposit, event));
            }));
        }
    }
}
