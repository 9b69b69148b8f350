import example.jpa.JpaExample;
import jakarta.persistence.EntityManager;
import java.sql.SQLException;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.boot.SpringApplication;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** One correct deposit with Spring and Hibernate, and three that require-event must refuse. */
public class Guarded {
    static final String EVENT = """
            insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
            values (gen_random_uuid(), 'account', 'acct-0', 'Deposited', '{}', now())""";

    public static void main(String[] args) {
        try (var context = SpringApplication.run(JpaExample.class, "--walpost.auto-startup=false", "--walpost.consumers.view.topics=unused")) {
            var entities = context.getBean(EntityManager.class);
            var jdbc = context.getBean(JdbcTemplate.class);
            var transaction = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
            var separate = new TransactionTemplate(transaction.getTransactionManager());
            separate.setPropagationBehavior(TransactionTemplate.PROPAGATION_REQUIRES_NEW);

            context.getBean(JpaExample.Accounts.class).deposit("acct-0", 0);
            // Hibernate also assigns the guarded column, but keeps its value.
            transaction.executeWithoutResult(tx -> change(entities, "version"));

            requireRefusal("after the commit", () -> transaction.executeWithoutResult(tx -> {
                change(entities, "balance");
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        jdbc.update(EVENT);
                    }
                });
            }));
            requireRefusal("second connection", () -> transaction.executeWithoutResult(tx -> {
                change(entities, "balance");
                separate.executeWithoutResult(other -> jdbc.update(EVENT));
            }));
            requireRefusal("autocommit", () -> {
                jdbc.update(EVENT);
                jdbc.update("update account set balance = 100");
            });
        }
    }

    static void change(EntityManager entities, String field) {
        new DirectFieldAccessor(entities.find(JpaExample.Account.class, "acct-0")).setPropertyValue(field, 100L);
    }

    static void requireRefusal(String mistake, Runnable work) {
        try {
            work.run();
        } catch (DataIntegrityViolationException e) {
            if (e.getRootCause() instanceof SQLException cause && cause.getSQLState().equals("23000")) {
                return;
            }
            throw e;
        }
        throw new AssertionError(mistake + " has committed");
    }
}
