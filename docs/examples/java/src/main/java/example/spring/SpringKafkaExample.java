package example.spring;

import example.Deposit;
import example.template.JdbcTemplateExample;
import java.net.URI;
import java.time.Duration;
import java.util.Map;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.data.jpa.autoconfigure.DataJpaRepositoriesAutoConfiguration;
import org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.SchedulingConfigurer;
import org.springframework.scheduling.config.FixedDelayTask;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.backoff.FixedBackOff;

/** Consumes events with Spring Boot and Spring Kafka. JPA is on the class path only for JpaExample. */
@SpringBootApplication(exclude = {HibernateJpaAutoConfiguration.class, DataJpaRepositoriesAutoConfiguration.class})
@EnableScheduling
public class SpringKafkaExample {
    /** The listener, with the bank's handler. */
    @Bean
    Inbox inbox(JdbcClient jdbc, TransactionTemplate transaction, @Value("${spring.kafka.consumer.group-id}") String group) {
        return new Inbox(jdbc, transaction, group, event -> {
            if (!Deposit.matches((String) event.get("event_type"))) {
                return;
            }
            long amount = Deposit.amount((int) event.get("schema_version"), (byte[]) event.get("payload"));
            jdbc.sql(Deposit.UPSERT).params(event.get("aggregate_id"), amount).update();
        });
    }

    /** Redelivers a failed record without limit. Spring's default skips it after ten attempts, and some at once. */
    @Bean
    DefaultErrorHandler errorHandler() {
        var handler = new DefaultErrorHandler(new FixedBackOff(1000, FixedBackOff.UNLIMITED_ATTEMPTS));
        handler.setClassifications(Map.of(), true);
        return handler;
    }

    /** Schedules the sweep, unless its interval is 0. */
    @Bean
    SchedulingConfigurer sweeper(Inbox inbox, @Value("${inbox.sweep-interval}") Duration interval) {
        return tasks -> {
            if (!interval.isZero()) {
                tasks.addFixedDelayTask(new FixedDelayTask(inbox::sweep, interval, interval));
            }
        };
    }

    public static void main(String[] args) {
        switch (args.length == 0 ? "" : args[0]) {
            case "write" -> JdbcTemplateExample.main(args);
            case "consume" -> consume(URI.create(System.getenv("DATABASE_URL")));
            default -> throw new IllegalArgumentException("usage: write N START | consume");
        }
    }

    private static void consume(URI uri) {
        String[] user = uri.getUserInfo().split(":", 2);
        SpringApplication app = new SpringApplication(SpringKafkaExample.class);
        app.setDefaultProperties(Map.of(
                "spring.config.name", "inbox",
                "spring.datasource.url",
                "jdbc:postgresql://" + uri.getRawAuthority().replaceFirst("^.*@", "") + uri.getRawPath() + "?" + uri.getRawQuery(),
                "spring.datasource.username", user[0],
                "spring.datasource.password", user.length > 1 ? user[1] : "",
                "spring.datasource.hikari.maximum-pool-size", 3,
                "spring.main.banner-mode", "off"));
        app.run();
    }
}
