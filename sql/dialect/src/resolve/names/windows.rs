//! Named windows. Each `OVER` gets the full specification, so that every clause can use them.

use crate::resolve::binder::Binder;
use crate::resolve::nodes::{contains, each_expr, normalized};
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, Ident, NamedWindowDefinition, NamedWindowExpr, WindowSpec, WindowType};

impl Binder<'_> {
    pub(in crate::resolve) fn define_windows(&mut self, definitions: Vec<NamedWindowDefinition>) -> Result<()> {
        for NamedWindowDefinition(name, definition) in definitions {
            let spec = match definition {
                NamedWindowExpr::NamedWindow(other) => self.named_window(&other)?,
                NamedWindowExpr::WindowSpec(spec) => self.extended(spec)?,
            };
            // This also keeps a window from being defined by itself.
            if contains(&spec, |part| matches!(part, Expr::Function(call) if call.over.is_some())) {
                return Err(super::calls::misplaced_window("the definition of a window"));
            }
            if self.level_mut().windows.insert(normalized(&name), spec).is_some() {
                return Err(Reason::WindowingError.error(format!("window {name} is defined more than once: rename one")));
            }
        }
        Ok(())
    }

    /// Binds the `OVER` clause of a call.
    pub(super) fn window(&mut self, window: &mut WindowType) -> Result<()> {
        let mut spec = match window {
            WindowType::NamedWindow(name) => self.named_window(name)?,
            WindowType::WindowSpec(spec) => self.extended(spec.clone())?,
        };
        each_expr(&mut spec, &mut |expr| self.expr(expr))?;
        *window = WindowType::WindowSpec(spec);
        Ok(())
    }

    fn named_window(&self, name: &Ident) -> Result<WindowSpec> {
        let undefined = || Reason::UndefinedObject.error(format!("window {name} does not exist: define it in the WINDOW clause"));
        self.level().windows.get(&normalized(name)).cloned().ok_or_else(undefined)
    }

    /// `(w ORDER BY x)` adds to the window `w`, and may replace no part of it.
    fn extended(&self, spec: WindowSpec) -> Result<WindowSpec> {
        let Some(name) = &spec.window_name else { return Ok(spec) };
        let base = self.named_window(name)?;
        if !spec.partition_by.is_empty() || base.window_frame.is_some() || !(spec.order_by.is_empty() || base.order_by.is_empty()) {
            let message = format!("cannot override the partitioning, the order or the frame of window {name}: write the window out");
            return Err(Reason::WindowingError.error(message));
        }
        Ok(WindowSpec { order_by: [base.order_by, spec.order_by].concat(), window_frame: spec.window_frame, ..base })
    }
}
