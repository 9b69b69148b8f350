package shop;

import io.github.walpost.spring.OutboxListener;
import java.util.Collections;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;

/** A listener whose statement fails. It is outside the starter's package, whose frames a stored error omits. */
public class Accounts {
    private final boolean batch;

    @Autowired
    private JdbcTemplate jdbc;

    public Accounts(boolean batch) {
        this.batch = batch;
    }

    @OutboxListener("OrderPlaced")
    void open() {
        try {
            insert("secret");
        } catch (DataAccessException e) {
            throw new IllegalStateException("could not open the account: " + e.getMessage(), e);
        }
    }

    private void insert(String password) {
        if (batch) {
            jdbc.batchUpdate("insert into accounts values (?)", Collections.nCopies(2, new Object[] {password}));
        } else {
            jdbc.update("insert into accounts values (?)", password);
        }
    }
}
